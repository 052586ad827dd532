package container

import (
	"cmp"
	"net"
	"regexp"
	"strings"
)

// listenerHost matches the host of each NAME://host:port, with its delimiters.
var listenerHost = regexp.MustCompile(`://[^,]*:`)

// deriveListeners completes listeners, advertised.listeners and admin.listener.
func (t *translation) deriveListeners() error {
	bind := t.layout.BindHost
	if _, ok := t.lookup("admin.listener"); !ok { // an empty value disables it
		t.set("admin.listener", net.JoinHostPort(bind, t.layout.AdminPort), imageDefault)
	}
	if strings.Contains(t.variables["port"].Value, "://") {
		delete(t.variables, "port") // Kubernetes sets KAFKA_PORT=tcp://... for a Service named kafka
	}
	advertised := t.get("advertised.listeners")
	if t.get("listeners") != "" {
		if advertised == "" && t.get("advertised.host.name")+t.get("advertised.port") != "" {
			t.advertiseHostAndPort("", cmp.Or(t.take("port"), t.layout.Port))
		}
		return nil
	}
	// Apache's and Confluent's scripts listen on the advertised ports. Bitnami's, and Kafka with a mounted file, keep the default port.
	source := t.variables["advertised.listeners"].Name
	keepsDefault := (source == "" || t.bitnami) && strings.HasPrefix(advertised, "PLAINTEXT://") && !strings.Contains(advertised, ",")
	if strings.Contains(advertised, "://") && !keepsDefault {
		t.set("listeners", listenerHost.ReplaceAllLiteralString(advertised, "://"+net.JoinHostPort(bind, "")), cmp.Or(source, "advertised.listeners"))
		return nil
	}
	host := t.take("host.name")
	port := cmp.Or(t.take("port"), t.layout.Port)
	t.set("listeners", "PLAINTEXT://"+net.JoinHostPort(cmp.Or(host, bind), port), imageDefault)
	if advertised == "" {
		if host == bind {
			host = ""
		}
		if host == "" && !t.fromBitnami("zookeeper.connect") { // clients of those files expect the container's name, which "" selects
			host = t.layout.AdvertisedHost
		}
		t.advertiseHostAndPort(cmp.Or(t.env["HOSTNAME_COMMAND"], host), port)
	}
	return nil
}

// advertiseHostAndPort translates advertised.host.name and advertised.port of Kafka 2, given their defaults.
func (t *translation) advertiseHostAndPort(host, port string) {
	source := cmp.Or(t.variables["advertised.host.name"].Name, t.variables["advertised.port"].Name, imageDefault)
	address := net.JoinHostPort(cmp.Or(t.take("advertised.host.name"), host), cmp.Or(t.take("advertised.port"), port))
	t.set("advertised.listeners", "PLAINTEXT://"+address, source)
}

// take returns a property that Kafka 4 no longer has, and removes its variable.
func (t *translation) take(key string) string {
	value := t.get(key)
	delete(t.variables, key)
	return value
}
