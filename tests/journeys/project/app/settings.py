import os

RELEASE = 1
DATABASE_URL = os.environ["DATABASE_URL"]
