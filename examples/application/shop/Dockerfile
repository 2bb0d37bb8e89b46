FROM python:3.13-alpine
WORKDIR /app
COPY requirements.txt .
RUN pip install --no-cache-dir -r requirements.txt
COPY shop.py .
ARG VERSION=1
ENV VERSION=$VERSION
USER nobody
CMD ["python", "-m", "gunicorn", "--bind", "0.0.0.0:8000", "--threads", "4", "--no-control-socket", "shop:application"]
