"""The API. It has no login: anybody can order."""

from django.forms import modelform_factory
from django.http import HttpRequest, HttpResponse, JsonResponse
from django.urls import path

from .models import Order

OrderForm = modelform_factory(Order, fields=["item"])


def orders(request: HttpRequest) -> JsonResponse:
    """List the latest orders; a POST adds one first."""
    if request.method == "POST":
        form = OrderForm(request.POST)
        if not form.is_valid():
            return JsonResponse(form.errors, status=400)
        form.save()
    latest = Order.objects.order_by("-id").values_list("item", flat=True)[:10]
    return JsonResponse({"status": "open", "orders": list(latest)})


def ready(_: HttpRequest) -> HttpResponse:
    """Answer the probe, also while the database is down: a restart would not help."""
    return HttpResponse("ok")


urlpatterns = [path("api/orders", orders), path("api/ready", ready)]
