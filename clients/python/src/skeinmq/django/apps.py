from django.apps import AppConfig


class SkeinConfig(AppConfig):
    name = "skeinmq.django"
    label = "skeinmq"
