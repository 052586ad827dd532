# No settings, as in the quick start of Apache's image.
services:
  kafka:
    image: streambus/streambus
