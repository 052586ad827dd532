# The image has StreamBus, a shell, and Kafka's paths and names. docker/rootfs.sh lays out all files, so building needs no network.
FROM scratch
COPY --chown=1000:1000 rootfs /
ENV PATH=/opt/kafka/bin:/usr/local/bin:/usr/bin:/bin HOME=/home/appuser
USER 1000:1000
WORKDIR /home/appuser
EXPOSE 9092 8080
VOLUME ["/etc/kafka/secrets", "/var/lib/kafka/data", "/mnt/shared/config"]
CMD ["/etc/kafka/docker/run"]
