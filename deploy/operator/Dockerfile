# The image has only the operator. `make operator-image` builds it first, so building the image needs no network.
FROM scratch
COPY streambus-operator /usr/local/bin/streambus-operator
ENV PATH=/usr/local/bin
USER 1000:1000
ENTRYPOINT ["/usr/local/bin/streambus-operator"]
