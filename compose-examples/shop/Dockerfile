FROM python:3-alpine
RUN pip install "psycopg[binary]"
COPY app.py /
CMD ["python", "-u", "/app.py"]
