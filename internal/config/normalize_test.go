package config

import (
	"slices"
	"strings"
	"testing"
)

// Kafka 4.4.0 accepts each of these forms.
func TestAlternativeSpellingsAreAccepted(t *testing.T) {
	for line, want := range map[string]string{
		"inter.broker.listener.name=plaintext":                  "PLAINTEXT",
		"listener.name.plaintext.ssl.client.auth=REQUIRED":      "required",
		"process.roles=broker,controller,broker":                "broker,controller",
		"log.dirs=/a , /a":                                      "/a",
		"advertised.listeners=PLAINTEXT://h:1,PLAINTEXT://h:1":  "PLAINTEXT://h:1",
		"controller.quorum.voters=1@CONTROLLER://a:1, 2@::1:2":  "1@a:1,2@[::1]:2",
		"controller.quorum.bootstrap.servers=C://[::1]:1,::1:2": "[::1]:1,[::1]:2",
		`num.partitions=+3\u0000`:                               "3",
		"group.consumer.migration.policy=DISABLED":              "DISABLED",
		"metrics.recording.level=info":                          "info",
		"max.connections.per.ip.overrides=127.0.0.1:5,,":        "127.0.0.1:5,,",
	} {
		t.Run(line, func(t *testing.T) {
			key, _, _ := strings.Cut(line, "=")
			if got := load(t, Sources{File: line}).String(key); got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		})
	}
	if got := load(t, Sources{File: "ssl.key.password=a b \t"}).Secret("ssl.key.password").Reveal(); got != "a b" {
		t.Errorf("password %q is not trimmed", got)
	}
}

func TestListenerSpellings(t *testing.T) {
	for file, want := range map[string]string{
		"listeners=PLAINTEXT://::1:9":                                           "PLAINTEXT [::1]:9",
		"listeners=PLAINTEXT://[fe80::1%br-a_b]:9":                              "PLAINTEXT [fe80::1%br-a_b]:9",
		"listeners=a://h:9\nlistener.security.protocol.map=A:PLAINTEXT, A:ssl,": "SSL h:9",
		"listeners=quorum://h:8,SSL://h:9\ncontroller.listener.names=quorum":    "SSL h:9",
	} {
		l, err := load(t, Sources{File: file}).Listeners()
		if err != nil || len(l) != 1 || l[0].Protocol+" "+l[0].Addr() != want {
			t.Errorf("%q: got %v, %v, want %s", file, l, err, want)
		}
	}
}

func TestSpellingsThatKafkaRejects(t *testing.T) {
	for _, line := range []string{
		"ssl.client.auth=REQUIRED", "security.inter.broker.protocol=plaintext", "process.roles=Broker", "compression.type=GZIP",
		"listeners=PLAINTEXT://h:1,", "log.dirs=/a,", "controller.quorum.voters=1@h:1,",
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,,A:SSL", "advertised.listeners=PLAINTEXT://h:1,PLAINTEXT://h:2",
	} {
		key, _, _ := strings.Cut(line, "=")
		if _, _, err := Load(Sources{File: line}); err == nil || !strings.Contains(err.Error(), key) {
			t.Errorf("%s: %v", line, err)
		}
	}
}

func TestEntriesShowTheEffectiveClusterListener(t *testing.T) {
	for file, want := range map[string]string{
		"": "127.0.0.1:9093 default",
		"listeners=PLAINTEXT://h:1,CONTROLLER://h:2":                       "h:2 file",
		"listeners=PLAINTEXT://h:1,CONTROLLER://h:2\ncluster.listener=h:3": "h:3 file",
		"listeners=PLAINTEXT://h:9093":                                     "127.0.0.1:9094 file",
	} {
		entries := load(t, Sources{File: file}).Entries()
		e := entries[slices.IndexFunc(entries, func(e Entry) bool { return e.Name == "cluster.listener" })]
		if got := e.Value + " " + e.Origin.String(); got != want {
			t.Errorf("%q: got %s, want %s", file, got, want)
		}
	}
}

func TestZooKeeperWarningNamesTheVoters(t *testing.T) {
	_, warnings, err := Load(Sources{File: "zookeeper.connect=zk:2181"})
	if err != nil || len(warnings) != 1 || !strings.Contains(warnings[0].Text, "controller.quorum.voters") {
		t.Error(warnings, err)
	}
}
