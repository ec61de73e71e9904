from django.http import HttpResponse
from django.urls import path

from shop.models import Order

RELEASE = 1


def orders(request):
    """Store the query as an order, and answer with the release and all orders."""
    if name := request.META["QUERY_STRING"]:
        Order.objects.create(name=name)
    lines = [str(RELEASE), *(order.name for order in Order.objects.all())]
    return HttpResponse("\n".join(lines), content_type="text/plain")


urlpatterns = [path("", orders)]
