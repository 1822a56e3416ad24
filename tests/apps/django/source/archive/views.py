import hashlib
import time

from django.http import HttpRequest, HttpResponse, JsonResponse
from django.shortcuts import render
from django.urls import path
from django.views.decorators.csrf import csrf_exempt

from .models import Document, Export
from .tasks import run_export


def store(content: bytes) -> Document:
    return Document.objects.create(digest=hashlib.sha256(content).hexdigest(), content=content)


def index(request: HttpRequest) -> HttpResponse:
    stored = store(request.FILES["file"].read()) if request.method == "POST" else None
    return render(request, "index.html", {"stored": stored, "count": Document.objects.count()})


@csrf_exempt
def documents(request: HttpRequest) -> JsonResponse:
    if request.method == "POST":
        return JsonResponse({"id": store(request.body).pk})
    return JsonResponse({"digests": list(Document.objects.values_list("digest", flat=True))})


@csrf_exempt
def exports(request: HttpRequest) -> JsonResponse:
    if request.method == "POST":
        # A slow request, which needs the database and the broker at its end.
        time.sleep(2)
        export = Export.objects.create()
        run_export.delay(export.pk)
        return JsonResponse({"id": export.pk})
    return JsonResponse(dict(Export.objects.values_list("pk", "state")))


urlpatterns = [path("", index), path("api/documents", documents), path("api/exports", exports)]
