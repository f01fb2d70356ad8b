#!/usr/bin/python3
"""fresh_django.py RECIPE: with these settings, Django reads each row right after its commit."""
import pathlib
import sys

import django  # type: ignore[import]
from django.conf import settings  # type: ignore[import]
from django.db import models, transaction  # type: ignore[import]

default = {"ENGINE": "django.db.backends.postgresql", "NAME": "postgres", "HOST": "127.0.0.1"}
default |= {"PORT": "6434"}
names = {"DATABASES": {"default": default | {"OPTIONS": {"options": "-c synchronous_commit=off"}}}}
exec(pathlib.Path(sys.argv[1]).read_text(), names)
settings.configure(**{name: value for name, value in names.items() if name.isupper()})
django.setup()


class Row(models.Model):  # type: ignore[misc]
    id = models.BigIntegerField(primary_key=True)

    class Meta:
        app_label, db_table = "shop", "ledger"


rows, on_replicas = Row.objects.extra(select={"on_replica": "pg_is_in_recovery()"}), 0
for number in range(-1_000_000, -1_020_000, -2):
    Row.objects.create(id=number)
    on_replicas += rows.get(id=number).on_replica
    with transaction.atomic():
        Row.objects.create(id=number - 1)
        assert not rows.get(id=number - 1).on_replica
    if on_replicas == 200:
        sys.exit()
sys.exit("the replicas get no reads")
