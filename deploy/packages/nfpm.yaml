# The deb and rpm packages. build.sh sets the variables and prepares the files in $STAGE.
name: streambus
version: ${VERSION}
version_schema: none
arch: ${ARCH}
maintainer: ${MAINTAINER}
license: Apache-2.0
section: net
priority: optional
description: |-
  broker for the clients and tools of Apache Kafka
  StreamBus implements the Kafka protocol, so existing clients and tools keep
  working. It is a single binary without runtime dependencies, and it syncs
  records to disk before it acknowledges them.
recommends: [ca-certificates]

contents:
  - src: ${STAGE}/streambus
    dst: /usr/bin/streambus
    expand: true
    file_info: {mode: 0755}
  - src: ${STAGE}/completion
    dst: /usr/share/bash-completion/completions/streambus
    expand: true
    file_info: &readable {mode: 0644}
  - src: ${STAGE}/streambus.1.gz
    dst: /usr/share/man/man1/streambus.1.gz
    expand: true
    file_info: *readable
  - src: ../systemd/streambus.service
    dst: /usr/lib/systemd/system/streambus.service
    file_info: *readable

  # Kafka's tools, outside the default PATH so that they don't conflict with an installed Kafka.
  - {type: symlink, src: ../../../bin/streambus, dst: /usr/lib/streambus/bin/kafka-acls.sh}
  - {type: symlink, src: ../../../bin/streambus, dst: /usr/lib/streambus/bin/kafka-broker-api-versions.sh}
  - {type: symlink, src: ../../../bin/streambus, dst: /usr/lib/streambus/bin/kafka-cluster.sh}
  - {type: symlink, src: ../../../bin/streambus, dst: /usr/lib/streambus/bin/kafka-configs.sh}
  - {type: symlink, src: ../../../bin/streambus, dst: /usr/lib/streambus/bin/kafka-console-consumer.sh}
  - {type: symlink, src: ../../../bin/streambus, dst: /usr/lib/streambus/bin/kafka-console-producer.sh}
  - {type: symlink, src: ../../../bin/streambus, dst: /usr/lib/streambus/bin/kafka-consumer-groups.sh}
  - {type: symlink, src: ../../../bin/streambus, dst: /usr/lib/streambus/bin/kafka-consumer-perf-test.sh}
  - {type: symlink, src: ../../../bin/streambus, dst: /usr/lib/streambus/bin/kafka-delete-records.sh}
  - {type: symlink, src: ../../../bin/streambus, dst: /usr/lib/streambus/bin/kafka-features.sh}
  - {type: symlink, src: ../../../bin/streambus, dst: /usr/lib/streambus/bin/kafka-get-offsets.sh}
  - {type: symlink, src: ../../../bin/streambus, dst: /usr/lib/streambus/bin/kafka-groups.sh}
  - {type: symlink, src: ../../../bin/streambus, dst: /usr/lib/streambus/bin/kafka-leader-election.sh}
  - {type: symlink, src: ../../../bin/streambus, dst: /usr/lib/streambus/bin/kafka-log-dirs.sh}
  - {type: symlink, src: ../../../bin/streambus, dst: /usr/lib/streambus/bin/kafka-metadata-quorum.sh}
  - {type: symlink, src: ../../../bin/streambus, dst: /usr/lib/streambus/bin/kafka-producer-perf-test.sh}
  - {type: symlink, src: ../../../bin/streambus, dst: /usr/lib/streambus/bin/kafka-reassign-partitions.sh}
  - {type: symlink, src: ../../../bin/streambus, dst: /usr/lib/streambus/bin/kafka-run-class.sh}
  - {type: symlink, src: ../../../bin/streambus, dst: /usr/lib/streambus/bin/kafka-server-start.sh}
  - {type: symlink, src: ../../../bin/streambus, dst: /usr/lib/streambus/bin/kafka-server-stop.sh}
  - {type: symlink, src: ../../../bin/streambus, dst: /usr/lib/streambus/bin/kafka-share-groups.sh}
  - {type: symlink, src: ../../../bin/streambus, dst: /usr/lib/streambus/bin/kafka-storage.sh}
  - {type: symlink, src: ../../../bin/streambus, dst: /usr/lib/streambus/bin/kafka-streams-application-reset.sh}
  - {type: symlink, src: ../../../bin/streambus, dst: /usr/lib/streambus/bin/kafka-topics.sh}
  - {type: symlink, src: ../../../bin/streambus, dst: /usr/lib/streambus/bin/kafka-transactions.sh}

  - packager: deb
    src: server.properties
    dst: /etc/streambus/server.properties
    type: config|noreplace
    file_info: {mode: 0640} # postinst creates the group and assigns it
  - packager: deb
    src: ${STAGE}/changelog.gz
    dst: /usr/share/doc/streambus/changelog.gz
    expand: true
    file_info: *readable
  - packager: deb
    src: debian/copyright
    dst: /usr/share/doc/streambus/copyright
    file_info: *readable
  - packager: deb
    src: debian/lintian-overrides
    dst: /usr/share/lintian/overrides/streambus
    file_info: *readable

  - packager: rpm
    src: server.properties
    dst: /etc/streambus/server.properties
    type: config|noreplace
    file_info: {mode: 0640, group: streambus}
  - packager: rpm
    dst: /var/lib/streambus
    type: dir
    file_info: {mode: 0750, owner: streambus, group: streambus}
  - packager: rpm
    src: ../../LICENSE
    dst: /usr/share/licenses/streambus/LICENSE
    type: license
    file_info: *readable

rpm:
  buildhost: localhost # keeps the package reproducible

overrides:
  deb:
    depends: [adduser]
    scripts:
      postinstall: debian/postinst
      preremove: debian/prerm
      postremove: debian/postrm
  rpm:
    depends: [/usr/sbin/useradd]
    scripts:
      preinstall: rpm/pre
      preremove: rpm/preun
      postremove: rpm/postun
