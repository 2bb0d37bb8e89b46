"""The shop's one table."""

from django.db import models


class Order(models.Model):
    """An item that somebody has ordered."""

    id = models.BigAutoField(primary_key=True)
    item = models.CharField(max_length=100)
