#!/bin/sh
# The shop's database. It appends each visit to a file on its volume, and answers with the number of visits.
date >>/data/visits
printf 'Content-Type: text/plain\r\n\r\n'
wc -l </data/visits
