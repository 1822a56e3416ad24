from django.db import models


class Document(models.Model):
    digest = models.TextField()
    content = models.BinaryField()


class Export(models.Model):
    state = models.TextField(default="queued")
