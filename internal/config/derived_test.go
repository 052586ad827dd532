package config

import (
	"strings"
	"testing"
)

func TestDerivedDefaultAppliesUnlessThePropertyIsSet(t *testing.T) {
	const name = "num.replica.fetchers"
	for _, test := range []struct{ static, dynamic, want string }{{"", "", "4"}, {"1", "", "1"}, {"", "1", "1"}, {"3", "2", "2"}} {
		var sources Sources
		if test.static != "" {
			sources.Set = []string{name + "=" + test.static}
		}
		c := load(t, sources)
		c.SetDerivedDefault(name, 4)
		if test.dynamic != "" {
			c.SetDynamic(Dynamic{Cluster: map[string]string{name: test.dynamic}})
		}
		d := described(c.DescribeBroker())[name]
		last := d.Synonyms[len(d.Synonyms)-1]
		if c.String(name) != test.want || *d.Value != test.want || (d.Source == SourceDefault) != (test.want == "4") || *last.Value != "4" {
			t.Errorf("%+v: the value is %s, described as %s", test, c.String(name), shown(d))
		}
	}
}

// Kafka lets one change halve or double the count. A change that it accepts from its own default must work on any machine.
func TestDerivedFetcherCountCanBeLoweredInOneChange(t *testing.T) {
	c := load(t, Sources{})
	c.SetDerivedDefault("num.replica.fetchers", 8)
	for value, accepted := range map[string]bool{"1": true, "2": true, "16": true, "17": false} {
		if err := c.CheckDynamic(map[string]string{"num.replica.fetchers": value}, false); (err == nil) != accepted {
			t.Errorf("%s: %v", value, err)
		}
	}
}

func TestIgnoredStaticValuesCauseAWarning(t *testing.T) {
	const tls = "listeners=SSL://127.0.0.1:9092 inter.broker.listener.name=SSL "
	for settings, want := range map[string]string{
		"broker.drain=1":                                    "only as a dynamic config",
		"broker.drain=":                                     "",
		"import.back.step=hold":                             "only as a dynamic config",
		"replica.socket.timeout.ms=0":                       "must be positive",
		"replica.socket.timeout.ms=100":                     "",
		"replica.lag.time.max.ms=400":                       "replica.fetch.wait.max.ms",
		tls + "ssl.keystore.type=PKCS11":                    "only JKS, PKCS12 and PEM",
		tls + "listener.name.ssl.ssl.truststore.type=BCFKS": "only JKS, PKCS12 and PEM",
		tls + "ssl.keystore.type=pkcs12":                    "",
	} {
		_, warnings, err := Load(Sources{Set: strings.Fields(settings)})
		if err != nil || (len(warnings) == 0) != (want == "") || want != "" && !strings.Contains(warnings[0].Text, want) {
			t.Errorf("%s: %v, %v", settings, warnings, err)
		}
	}
}
