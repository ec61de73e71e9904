FROM localhost:5000/django:5
ENV DJANGO_SETTINGS_MODULE=shop.settings PYTHONUNBUFFERED=1
WORKDIR /app
COPY . .
EXPOSE 8000
ENTRYPOINT ["sh", "entrypoint.sh"]
CMD ["python3", "-m", "gunicorn", "--bind=:8000", "django.core.wsgi:get_wsgi_application()"]
