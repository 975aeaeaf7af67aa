"""Every page lists the orders, and a POST adds one. The test writes the file `release` and the migrations."""

from pathlib import Path

from django.db import connection
from django.http import HttpResponse
from django.urls import re_path

RELEASE = int(Path("release").read_text())


def orders(request):
    with connection.cursor() as cursor:
        if request.method == "POST":
            cursor.execute("insert into orders (release) values (%s)", [RELEASE])
        # Each release needs the column that its own migration adds.
        cursor.execute(f"select release, column{RELEASE} from orders order by release")
        rows = [row[0] for row in cursor.fetchall()]
    return HttpResponse(f"release {RELEASE}, orders {rows}")


urlpatterns = [re_path("", orders)]
