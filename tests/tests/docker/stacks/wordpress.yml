version: "3.8"

services:
  wordpress:
    image: wordpress:6.8
    restart: always
    ports:
      - 8081:80
    environment:
      WORDPRESS_DB_HOST: db
      WORDPRESS_DB_USER: shop
      WORDPRESS_DB_PASSWORD: ${DB_PASSWORD:-example}
      WORDPRESS_DB_NAME: shop
    volumes:
      - wordpress:/var/www/html

  db:
    image: mysql:8.4
    restart: always
    environment:
      MYSQL_DATABASE: shop
      MYSQL_USER: shop
      MYSQL_PASSWORD: ${DB_PASSWORD:-example}
      MYSQL_RANDOM_ROOT_PASSWORD: "1"
    volumes:
      - db:/var/lib/mysql

volumes:
  wordpress:
  db:
