from django.db import migrations, models


class Migration(migrations.Migration):
    initial = True
    operations = [
        migrations.CreateModel(
            "Document", [("id", models.BigAutoField(primary_key=True)), ("digest", models.TextField()), ("content", models.BinaryField())]
        ),
        migrations.CreateModel("Export", [("id", models.BigAutoField(primary_key=True)), ("state", models.TextField(default="queued"))]),
    ]
