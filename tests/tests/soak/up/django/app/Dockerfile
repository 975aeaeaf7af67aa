FROM registry.service.dev.test:5000/django:1
ENV DJANGO_SETTINGS_MODULE=shop.settings
WORKDIR /app
COPY . .
USER nobody
CMD ["python3", "-m", "gunicorn", "--bind", "0.0.0.0:8000", "django.core.wsgi:get_wsgi_application()"]
