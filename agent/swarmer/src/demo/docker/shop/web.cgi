#!/bin/sh
# The shop's page. It asks the service db for the visitor's number.
if visit=$(timeout 3 wget -q -O - http://db:8080/); then
    printf 'Content-Type: text/plain\r\n\r\n'
    echo "Welcome to the shop. $OFFER This is visit $visit, served by container $(hostname)."
else
    printf 'Status: 503 Service Unavailable\r\nContent-Type: text/plain\r\n\r\n'
    echo "The shop's database is unavailable."
fi
