package container

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/streambus/streambus/internal/config"
)

const bitnamiPrefix = "KAFKA_CFG_"

// bitnamiVariables are the settings of Bitnami's scripts. NAME_FILE can name a file with the value of each.
var bitnamiVariables = []string{
	"KAFKA_CLIENT_USERS", "KAFKA_CLIENT_PASSWORDS", "KAFKA_BROKER_USER", "KAFKA_BROKER_PASSWORD",
	"KAFKA_INTER_BROKER_USER", "KAFKA_INTER_BROKER_PASSWORD", "KAFKA_CONTROLLER_USER", "KAFKA_CONTROLLER_PASSWORD",
	"KAFKA_CERTIFICATE_PASSWORD", "KAFKA_TLS_TYPE", "KAFKA_TLS_TRUSTSTORE_FILE", "KAFKA_INITIAL_CONTROLLERS",
}

// scriptVariable matches the other variables that the images' scripts consume, and that are therefore not properties.
var scriptVariable = regexp.MustCompile(`^KAFKA_(CREATE_TOPICS(_SEPARATOR)?|SSL_(KEY|KEYSTORE|TRUSTSTORE)_CREDENTIALS|` +
	`SSL_(KEY|TRUST)STORE_FILENAME|(NODE_ID|BROKER_ID|CONTROLLER_QUORUM_VOTERS)_COMMAND|ENABLE_KRAFT|MOUNTED_CONF_DIR)$`)

// aliases maps the names that Bitnami's variables yield to the properties that they stand for.
var aliases = map[string]string{
	"kraft.cluster.id":  "cluster.id",
	"logs.dirs":         "log.dirs",
	"segment.bytes":     "log.segment.bytes",
	"max.message.bytes": "message.max.bytes",
}

// readSecretVariables resolves Bitnami's NAME_FILE variables.
func (t *translation) readSecretVariables() (err error) {
	others := []string{"KAFKA_KRAFT_CLUSTER_ID", "KAFKA_CLUSTER_ID", "KAFKA_TLS_CLIENT_AUTH", "KAFKA_OPTS", "KAFKA_CFG_SASL_ENABLED_MECHANISMS"}
	for _, name := range slices.Concat(bitnamiVariables, others) {
		if path := t.env[name+"_FILE"]; path != "" {
			if t.env[name], err = readText(name+"_FILE", path); err != nil {
				return err
			}
		}
		delete(t.env, name+"_FILE")
	}
	return nil
}

// readVariables turns the environment into properties. KAFKA_X overrides KAFKA_CFG_X.
func (t *translation) readVariables() error {
	var environ []string
	original := map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(t.env)) {
		plain := name
		if rest, ok := strings.CutPrefix(name, bitnamiPrefix); ok {
			t.bitnami = true
			if plain = "KAFKA_" + rest; t.env[plain] != "" {
				if t.env[plain] != t.env[name] {
					t.warn(name, "it has no effect: "+plain+" is set")
				}
				continue
			}
		}
		switch {
		case slices.Contains(bitnamiVariables, plain):
			t.bitnami = true
			t.env[plain] = t.env[name]
		case scriptVariable.MatchString(plain):
			t.env[plain] = t.env[name]
		case t.env[name] != "" || t.env[bitnamiPrefix+strings.TrimPrefix(plain, "KAFKA_")] == "":
			original[plain] = name
			environ = append(environ, plain+"="+t.env[name])
		}
	}
	for _, v := range config.Variables(environ) {
		value, ok := unescape(v.Value)
		if !ok {
			return fmt.Errorf(`%s: invalid \u escape: write a backslash as \\`, original[v.Name])
		}
		t.set(v.Key, value, original[v.Name])
	}
	for alias, key := range aliases {
		if v := t.variables[alias]; v.Value != "" && t.variables[key].Value == "" && (t.bitnami || key == "cluster.id") {
			t.set(key, v.Value, v.Name)
			delete(t.variables, alias)
		}
	}
	return nil
}

var escapeOrLineBreak = regexp.MustCompile(`(?s)\\\r\n|\\.|[\r\n]`)

// unescape resolves backslash escapes and line continuations, because the other images copy values verbatim into a properties file.
// Other line breaks stay in the value.
func unescape(value string) (string, bool) {
	if !strings.Contains(value, `\`) {
		return value, true
	}
	lineBreaks := map[string]string{"\n": `\n`, "\r": `\r`}
	value = escapeOrLineBreak.ReplaceAllStringFunc(value, func(s string) string { return cmp.Or(lineBreaks[s], s) })
	properties, err := config.ParseProperties("value="+value, "") // the error may contain a password
	return properties["value"], err == nil
}

// fromBitnami reports whether a KAFKA_CFG_ variable sets a property.
func (t *translation) fromBitnami(key string) bool {
	return strings.HasPrefix(t.variables[key].Name, bitnamiPrefix)
}

func listenerPrefix(name string) string { return "listener.name." + strings.ToLower(name) + "." }

// restoreListenerKeys repairs per-listener properties in which a single underscore, which means a dot, was written for the "_" or "-" of a
// listener or mechanism: KAFKA_LISTENER_NAME_SASL_SSL_SCRAM_SHA_256_SASL_JAAS_CONFIG. They would otherwise have no effect.
func (t *translation) restoreListenerKeys(listeners []config.Listener) {
	dots := strings.NewReplacer("_", ".", "-", ".")
	for _, key := range slices.Sorted(maps.Keys(t.variables)) {
		var readings []string
		for _, l := range listeners {
			for _, mechanism := range []string{"", "plain.", "scram-sha-256.", "scram-sha-512.", "oauthbearer.", "gssapi."} {
				prefix := listenerPrefix(l.Name) + mechanism
				if property, ok := strings.CutPrefix(dots.Replace(key), dots.Replace(prefix)); ok {
					if _, known := config.Lookup(property); known {
						readings = append(readings, prefix+property)
					}
				}
			}
		}
		if len(readings) == 0 || slices.Contains(readings, key) {
			continue
		}
		if _, taken := t.variables[readings[0]]; !taken {
			t.set(readings[0], t.variables[key].Value, t.variables[key].Name)
			delete(t.variables, key)
		}
	}
}
