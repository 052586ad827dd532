package config

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

func TestListenersSeeTheirOwnValueFirst(t *testing.T) {
	c := load(t, Sources{File: `
listeners=INSIDE://127.0.0.1:9,OUTSIDE://127.0.0.1:8
listener.security.protocol.map=INSIDE:PLAINTEXT,OUTSIDE:PLAINTEXT
ssl.keystore.location=/all.jks
connections.max.reauth.ms=1
listener.name.outside.ssl.keystore.location=/outside.jks
listener.name.outside.ssl.keystore.password=s3cret
listener.name.outside.connections.max.reauth.ms=2
listener.name.outside.scram-sha-256.connections.max.reauth.ms=3
`})
	inside, outside := c.Listener("INSIDE"), c.Listener("OUTSIDE")
	for got, want := range map[string]string{
		inside.String("ssl.keystore.location"):                                                 "/all.jks",
		inside.Name("ssl.keystore.location"):                                                   "ssl.keystore.location",
		outside.String("ssl.keystore.location"):                                                "/outside.jks",
		outside.Name("ssl.keystore.location"):                                                  "listener.name.outside.ssl.keystore.location",
		outside.Secret("ssl.keystore.password").Reveal():                                       "s3cret",
		inside.Duration("connections.max.reauth.ms").String():                                  "1ms",
		outside.Mechanism("PLAIN").Duration("connections.max.reauth.ms").String():              "2ms",
		outside.Mechanism("SCRAM-SHA-256").Name("connections.max.reauth.ms"):                   "listener.name.outside.scram-sha-256.connections.max.reauth.ms",
		outside.Mechanism("SCRAM-SHA-256").String("connections.max.reauth.ms"):                 "3",
		fmt.Sprint(inside.IsSet("ssl.keystore.password"), inside.Own("ssl.keystore.location")): "false false",
	} {
		if got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
	c.SetDynamic(Dynamic{Broker: map[string]string{"listener.name.outside.ssl.keystore.location": "/new.jks", "listener.name.inside.max.connections": "7"}})
	if outside.String("ssl.keystore.location") != "/new.jks" || inside.Int("max.connections") != 7 || outside.Int("max.connections") == 7 {
		t.Error("what is set while the broker runs is not seen")
	}
	c.SetDynamic(Dynamic{Cluster: map[string]string{"listener.name.inside.max.connections": "8"}})
	if inside.Int("max.connections") != 8 || outside.String("ssl.keystore.location") != "/outside.jks" {
		t.Error("what was set while the broker runs does not go again")
	}
}

func TestValuesOfListenersAreCheckedAndToldByTheirWholeName(t *testing.T) {
	_, _, err := Load(Sources{File: "listener.name.plaintext.max.connections=x\n"})
	if err == nil || !strings.Contains(err.Error(), "server.properties:1: Invalid value x for configuration listener.name.plaintext.max.connections: Not a number") {
		t.Error(err)
	}
	c := load(t, Sources{Environ: []string{"PW=s3cret"}, File: "config.providers=env\n" +
		"config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider\n" +
		"listener.name.plaintext.ssl.key.password=${env:PW}\nlistener.name.plaintext.max.connections=9\n"})
	if c.Listener("PLAINTEXT").Secret("ssl.key.password").Reveal() != "s3cret" {
		t.Error("a provider's value is not taken")
	}
	if !slices.ContainsFunc(c.Entries(), func(e Entry) bool {
		return e.Name == "listener.name.plaintext.ssl.key.password" && e.Value == "[hidden]" && e.Origin == OriginFile
	}) {
		t.Error("a value of a listener is not listed")
	}
	all := described(c.DescribeBroker())
	for name, want := range map[string]string{
		"listener.name.plaintext.ssl.key.password": "null4 listener.name.plaintext.ssl.key.password=null4",
		"listener.name.plaintext.max.connections":  "94 listener.name.plaintext.max.connections=94 max.connections=21474836475",
	} {
		if got := shown(all[name]); got != want {
			t.Errorf("%s: %s, want %s", name, got, want)
		}
	}
}

func TestValuesThatNoListenerReadsAreNamed(t *testing.T) {
	for setting, want := range map[string]string{
		"listener.name.outside.max.connections=5":          "no listener has that name",
		"listener.name.PLAINTEXT.max.connections=5":        "must be lowercase",
		"listener.name.plaintext.num.partitions=5":         "num.partitions cannot be set per listener",
		"listener.name.plaintext.max.connections.per.ip=5": "max.connections.per.ip cannot be set per listener",
		"listener.name.plaintext.nonsense=5":               "a per-listener setting",
	} {
		_, warnings, err := Load(Sources{File: setting})
		if err != nil || len(warnings) != 1 || !strings.Contains(warnings[0].Text, want) {
			t.Errorf("%s: %v, %v", setting, warnings, err)
		}
	}
}

func TestSecretsPrintAsHidden(t *testing.T) {
	s := NewSecret("s3cret")
	type exported struct{ S Secret }
	type unexported struct{ s Secret }
	text, err := json.Marshal(exported{s})
	if err != nil {
		t.Fatal(err)
	}
	document, err := yaml.Marshal(exported{s})
	if err != nil {
		t.Fatal(err)
	}
	var logged strings.Builder
	slog.New(slog.NewJSONHandler(&logged, nil)).Info("a", "secret", s, "in", exported{s}, "list", []Secret{s})
	slog.New(slog.NewTextHandler(&logged, nil)).Info("a", "secret", s, "in", exported{s}, "error", fmt.Errorf("%w %v", ErrInvalidConfig, s))
	c := load(t, Sources{File: "ssl.key.password=s3cret\n"})
	all := []string{string(text), string(document), logged.String(), c.String("ssl.key.password"), c.bad("ssl.key.password", "it is bad").Error()}
	for _, verb := range []string{"%v", "%+v", "%#v", "%s", "%q", "%x", "%X", "%d", "%10s"} {
		all = append(all, fmt.Sprintf(verb, s), fmt.Sprintf(verb, &s), fmt.Sprintf(verb, exported{s}), fmt.Sprintf(verb, map[string]Secret{"a": s}))
		if out := fmt.Sprintf(verb, unexported{s}); strings.Contains(out, "s3cret") || strings.Contains(out, "733363726574") {
			t.Errorf("%s of a field that is not exported: %s", verb, out)
		}
	}
	for _, out := range all {
		if strings.Contains(out, "s3cret") || !strings.Contains(out, "[hidden]") {
			t.Error(out)
		}
	}
	if s.Reveal() != "s3cret" || !s.Equal(NewSecret("s3cret")) || s.Equal(NewSecret("")) || (Secret{}).Equal(NewSecret("")) || (Secret{}).IsSet() {
		t.Error("a secret can't be used any more")
	}
}
