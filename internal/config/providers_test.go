package config

import (
	"errors"
	"io/fs"
	"strings"
	"testing"
)

// files reads from memory.
func files(contents map[string]string) func(string) ([]byte, error) {
	return func(name string) ([]byte, error) {
		text, ok := contents[name]
		if !ok {
			return nil, &fs.PathError{Op: "open", Path: name, Err: fs.ErrNotExist}
		}
		return []byte(text), nil
	}
}

const allProviders = `config.providers=env,file, dir
config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider
config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider
`

func TestValuesComeFromProviders(t *testing.T) {
	sources := Sources{
		Environ: []string{"RACK=az1", "EMPTY=", "KAFKA_NUM_PARTITIONS=${file:/secrets/a.properties:partitions}"},
		ReadFile: files(map[string]string{
			"/secrets/a.properties": "\xef\xbb\xbfpartitions = 5\r\npass=s3cret\r\n", "/run/secrets/rack": "b\n",
			"/cr/a.properties": "# comment\rrack=c\\\r  d\rother=e\r", "/cr/rack": "f\r",
		}),
	}
	for written, want := range map[string]string{
		"${env:RACK}":                         "az1",
		"x-${env:RACK}-${env:RACK}":           "x-az1-az1",
		"${env:EMPTY}":                        "",
		"${dir:/run/secrets:rack}":            "b",
		"${file:/cr/a.properties:rack}":       "cd",
		"${dir:/cr:rack}":                     "f",
		"${other:RACK}":                       "${other:RACK}",
		"${RACK}":                             "${RACK}",
		"$${env:RACK}":                        "$az1",
		"${env:RACK}${dir:/run/secrets:rack}": "az1b",
	} {
		sources.File = allProviders + "broker.rack=" + written + "\n"
		c := load(t, sources)
		if got := c.String("broker.rack"); got != want || c.Int("num.partitions") != 5 {
			t.Errorf("%s: %q, %d partitions", written, got, c.Int("num.partitions"))
		}
	}
}

func TestReferencesWithoutAValueStopTheStart(t *testing.T) {
	sources := Sources{
		Environ:  []string{"RACK=az1"},
		ReadFile: files(map[string]string{"/a": "x=1\n", "/etc/passwd": "x", "/b/a": "1"}),
	}
	params := allProviders + `config.providers.env.param.allowlist.pattern=KAFKA_.*
config.providers.file.param.allowed.paths=/a,/b/
config.providers.dir.param.allowed.paths=/b
`
	for _, row := range [][3]string{
		{allProviders, "${env:NONE}", "the environment variable is not set"},
		{allProviders, "${env:a:NONE}", "an environment variable reference cannot have a path"},
		{allProviders, "${file:/a:y}", "/a has no such key"},
		{allProviders, "${file:/none:y}", "open /none: file does not exist"},
		{allProviders, "${dir:/b:../a}", "it must name a directory, and a file in it"},
		{params, "${env:RACK}", "allowlist.pattern does not allow this variable"},
		{params, "${file:/b/../etc/passwd:x}", "allowed.paths does not allow /b/../etc/passwd"},
		{params, "${dir:/bb:a}", "allowed.paths does not allow /bb/a"},
		{"config.providers=env\n", "${env:RACK}", "config.providers.env.class is not set"},
	} {
		sources.File = row[0] + "broker.rack=" + row[1] + "\n"
		_, _, err := Load(sources)
		want := "Invalid value " + row[1] + " for configuration broker.rack: " + row[1] + " has no value: " + row[2]
		if err == nil || !strings.HasSuffix(err.Error(), want) {
			t.Errorf("%v, want %s", err, want)
		}
	}
}

func TestReferencesOfPropertiesWithoutEffectOnlyWarn(t *testing.T) {
	_, warnings, err := Load(Sources{File: allProviders + "sasl.kerberos.kinit.cmd=${env:NONE}\nbroker.rack=${vault:a}\n"})
	if err != nil || len(warnings) != 2 || !strings.Contains(warnings[0].Text, `does not list "vault"`) || !strings.Contains(warnings[1].Text, "variable is not set") {
		t.Error(warnings, err)
	}
}

func TestProvidersAreCheckedAtTheStart(t *testing.T) {
	for setting, want := range map[string]string{
		"config.providers.env.class=com.example.Vault":            "other Java classes can't be loaded",
		"config.providers.env.param.allowlist.pattern=(":          "it must be a regular expression",
		"config.providers.file.param.allowed.paths=/a,relative/b": "paths must be absolute",
	} {
		_, _, err := Load(Sources{File: allProviders + setting + "\n"})
		var e *Error
		if !errors.As(err, &e) || !strings.Contains(e.Reason, want) || e.Source != "server.properties:5" {
			t.Errorf("%s: %v", setting, err)
		}
	}
}

func TestMessagesNeverShowWhatAProviderGave(t *testing.T) {
	for _, key := range []string{
		"num.partitions", "listeners", "cleanup.policy", "log.cleanup.policy", "process.roles", "controller.quorum.voters",
		"cordoned.log.dirs", "advertised.listeners", "max.connections.per.ip.overrides", "authorizer.class.name", "admin.listener",
		"inter.broker.listener.name", "cluster.listener", "node.id",
	} {
		_, warnings, err := Load(Sources{File: allProviders + key + "=${env:SECRET}\n", Environ: []string{"SECRET=hunter2,hunter2,x"}})
		if text := err; text != nil && (strings.Contains(text.Error(), "hunter2") || !strings.Contains(text.Error(), "${env:SECRET}")) {
			t.Errorf("%s: %v", key, text)
		}
		for _, w := range warnings {
			if strings.Contains(w.String(), "hunter2") {
				t.Error(w)
			}
		}
		if err == nil && key != "cleanup.policy" {
			t.Errorf("%s takes nonsense", key)
		}
	}
	c := load(t, Sources{File: allProviders + "ssl.key.password=${env:SECRET}\n", Environ: []string{"SECRET=hunter2"}})
	for _, e := range c.Entries() {
		if strings.Contains(e.Value, "hunter2") {
			t.Errorf("%s shows its value", e.Key.Name)
		}
	}
}
