FROM python
ENV PYTHONUNBUFFERED=1 DJANGO_SETTINGS_MODULE=archive.settings
WORKDIR /app
COPY requirements.txt .
RUN pip install --no-cache-dir -r requirements.txt
COPY archive archive
CMD ["gunicorn", "--bind", "0.0.0.0:8000", "--workers", "3", "archive.wsgi"]
