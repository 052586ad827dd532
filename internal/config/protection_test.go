package config

import (
	"strings"
	"testing"
)

func TestProtectionThatIsNotThereStopsTheStart(t *testing.T) {
	for file, want := range map[string]string{
		"authorizer.class.name=com.example.Authorizer":                     "only Kafka's built-in authorizer is supported",
		"super.users=admin":                                                "expected a string in format principalType:principalName but got admin",
		"security.inter.broker.protocol=SSL":                               "there is no listener of that name",
		"principal.builder.class=com.example.Mine":                         "clients would have different principals",
		"listener.name.plaintext.principal.builder.class=com.example.Mine": "clients would have different principals",
	} {
		if _, _, err := Load(Sources{File: file}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", file, err)
		}
	}
}

func TestProtectionWithoutEffectIsTold(t *testing.T) {
	for setting, want := range map[string]string{
		"super.users=User:admin": "all access is allowed",
		"authorizer.class.name=kafka.security.authorizer.AclAuthorizer": "Keep this value while",
		"authorizer.class.name=kafka.security.auth.SimpleAclAuthorizer": "Keep this value while",
		"ssl.client.auth=required":                                      "no listener has TLS",
		"listener.name.plaintext.ssl.client.auth=required":              "the listener is PLAINTEXT, which has no TLS",
	} {
		_, warnings, err := Load(Sources{File: setting})
		if err != nil || len(warnings) != 1 || !strings.Contains(warnings[0].Text, want) {
			t.Errorf("%s: %v, %v", setting, warnings, err)
		}
	}
}

func TestConnectionsOfSomeAddressesHaveALimitOfTheirOwn(t *testing.T) {
	c := load(t, Sources{File: "max.connections.per.ip=0\nmax.connections.per.ip.overrides=127.0.0.1:5, [::1]:7,10.0.0.1:-1,"})
	for address, want := range map[string]int{"127.0.0.1": 5, "::ffff:127.0.0.1": 5, "::1": 7, "10.0.0.1": 0, "10.0.0.2": 0} {
		if got := c.MaxConnectionsFrom(address); got != want {
			t.Errorf("%s: %d, want %d", address, got, want)
		}
	}
	if _, _, err := Load(Sources{File: "max.connections.per.ip.overrides=somehost:5"}); err == nil {
		t.Error("a name is taken for an address")
	}
}

func TestListenersWithoutAHostServeEveryAddress(t *testing.T) {
	others := func() string { return "box.example.com" }
	c := load(t, Sources{Hostname: "box", CanonicalName: others, File: "listeners=PLAINTEXT://:9092,CONTROLLER://:9093\n"})
	l, err := c.Listeners()
	if err != nil || l[0].Addr() != ":9092" || l[0].AdvertisedHost != "box.example.com" || l[0].AdvertisedPort != 9092 {
		t.Errorf("%+v %v", l, err)
	}
	if l, err := c.ClusterListener(); err != nil || l.Addr() != ":9093" || l.AdvertisedHost != "box" {
		t.Errorf("%+v %v", l, err)
	}
	c = load(t, Sources{Hostname: "box", CanonicalName: func() string { t.Error("the name is looked up for nothing"); return "" }})
	if l, err := c.Listeners(); err != nil || l[0].Addr() != "127.0.0.1:9092" || l[0].AdvertisedHost != "127.0.0.1" {
		t.Errorf("%+v %v", l, err)
	}
}

func TestBrokersUseTheListenerThatKafkaWouldUse(t *testing.T) {
	for settings, want := range map[string]string{
		"":                                    "PLAINTEXT",
		"listeners=SSL://h:1,PLAINTEXT://h:2": "PLAINTEXT",
		"listeners=SSL://h:1,PLAINTEXT://h:2\nsecurity.inter.broker.protocol=SSL": "SSL",
		"listeners=SSL://h:1,PLAINTEXT://h:2\ninter.broker.listener.name=SSL":     "SSL",
		"listeners=SSL://h:1": "SSL",
		"listeners=OUT://h:1,IN://h:2\nlistener.security.protocol.map=IN:SSL,OUT:PLAINTEXT":                                "OUT",
		"listeners=OUT://h:1,IN://h:2\nlistener.security.protocol.map=IN:SSL,OUT:PLAINTEXT\ninter.broker.listener.name=IN": "IN",
	} {
		if got, err := load(t, Sources{File: settings}).InterBrokerListener(); err != nil || got != want {
			t.Errorf("%s: %s, %v, want %s", settings, got, err, want)
		}
	}
	if _, _, err := Load(Sources{File: "inter.broker.listener.name=PLAINTEXT\nsecurity.inter.broker.protocol=PLAINTEXT"}); err == nil || !strings.Contains(err.Error(), "set only one of them") {
		t.Error(err)
	}
}

func TestTheOptionsOfJavaNameTheFileWithUsers(t *testing.T) {
	for options, want := range map[string]string{
		"-Xmx1g -Djava.security.auth.login.config=/etc/kafka/jaas.conf -Dx=y": "/etc/kafka/jaas.conf",
		`-Djava.security.auth.login.config="/a b"`:                            "/a b",
		"-Xmx1g": "",
	} {
		if got := load(t, Sources{Environ: []string{"KAFKA_OPTS=" + options}}).String("sasl.jaas.file"); got != want {
			t.Errorf("%s: %q", options, got)
		}
	}
}

func TestProtectiveSettingsStopTheStartUnlessIgnored(t *testing.T) {
	t.Parallel()
	for _, setting := range []string{
		"alter.config.policy.class.name=a.B", "create.topic.policy.class.name=a.B", "client.quota.callback.class=a.B", "security.providers=a.B",
		"log.cleaner.enable=false", "ssl.provider=BCJSSE", "listener.name.x.ssl.trustmanager.algorithm=Spiffe", "principal.builder.class=a.B",
		"listener.name.x.plain.sasl.server.callback.handler.class=a.B", "listener.name.x.scram-sha-256.sasl.server.callback.handler.class=a.B",
		"listener.name.x.oauthbearer.sasl.oauthbearer.jwt.validator.class=a.B", "rsm.config.encryption.enabled=true",
	} {
		name, _, _ := strings.Cut(setting, "=")
		if _, _, err := Load(Sources{File: setting}); err == nil || !strings.Contains(err.Error(), ignoreProperty+"="+name) {
			t.Errorf("%s: %v", setting, err)
		}
		for _, ignored := range []string{name, baseName(name)} {
			c, warnings, err := Load(Sources{File: setting, Set: []string{ignoreProperty + "=" + ignored}})
			if err != nil || len(warnings) != 1 || c.values[name].origin != OriginDefault {
				t.Errorf("%s, ignoring %s: %v, %v", setting, ignored, warnings, err)
			}
		}
	}
	for _, variable := range []string{"KAFKA_OPTS=-Dcom.sun.net.ssl.checkRevocation=true", "KAFKA_UNSAFE_IGNORE_PROPERTIES=ssl.client.auth"} {
		if _, _, err := Load(Sources{Environ: []string{variable}}); err == nil {
			t.Errorf("%s is accepted", variable)
		}
	}
	if _, _, err := Load(Sources{File: "log.cleaner.enable=TRUE\nssl.provider=\nssl.trustmanager.algorithm=SunX509"}); err != nil {
		t.Error(err)
	}
}

func TestBitnamiClientAuth(t *testing.T) {
	t.Parallel()
	c, _, err := Load(Sources{Environ: []string{
		"KAFKA_LISTENER_NAME_OWN_SSL_CLIENT_AUTH=required", "KAFKA_TLS_OWN_CLIENT_AUTH=none",
		"KAFKA_TLS_CLIENT_AUTH=requested", "KAFKA_TLS_SASL_SSL_CLIENT_AUTH=required",
	}})
	if err != nil {
		t.Fatal(err)
	}
	for listener, want := range map[string]string{"OWN": "required", "SASL_SSL": "required", "OTHER": "requested"} {
		if got := c.Listener(listener).String("ssl.client.auth"); got != want {
			t.Errorf("%s: %s, want %s", listener, got, want)
		}
	}
}
