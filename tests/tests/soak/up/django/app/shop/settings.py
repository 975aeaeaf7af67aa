"""The settings of a site that keeps its orders in PostgreSQL."""

import os

SECRET_KEY = "made-up"
ALLOWED_HOSTS = ["shop.example.com"]
INSTALLED_APPS = ["shop"]
ROOT_URLCONF = "shop.urls"
USE_I18N = False
TIME_ZONE = "UTC"
DATABASES = {
    "default": {
        "ENGINE": "django.db.backends.postgresql",
        "HOST": "db",
        "NAME": "postgres",
        "USER": "postgres",
        "PASSWORD": os.environ["DATABASE_PASSWORD"],
        "CONN_MAX_AGE": 60,
    }
}
