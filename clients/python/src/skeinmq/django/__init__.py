"""A backend for django.tasks, and the command skein_worker. They need Django 6.1 or later."""

from ._backend import SkeinBackend

__all__ = ["SkeinBackend"]
