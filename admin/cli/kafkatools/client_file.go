package kafkatools

import (
	"fmt"
	"io"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/streambus/streambus/admin/operations"
)

// securityProperty matches the names of a client's TLS and SASL properties, also if they are misspelled further on.
var securityProperty = regexp.MustCompile(`(?i)^(ssl|sasl|security)[._-]`)

// librdkafkaProperties maps security properties in the files of kcat and other librdkafka clients to those of the Java client.
var librdkafkaProperties = map[string]string{
	"sasl.mechanisms": "sasl.mechanism", "sasl.username": "sasl.jaas.config", "sasl.password": "sasl.jaas.config",
	"ssl.ca.location": "ssl.truststore.location", "ssl.certificate.location": "ssl.keystore.location", "ssl.key.location": "ssl.keystore.location",
}

// checkNotLibrdkafka returns an error that names the Java property for each of librdkafka's in the file.
func checkNotLibrdkafka(s *settings) error {
	var replacements []string
	for _, name := range slices.Sorted(maps.Keys(librdkafkaProperties)) {
		if s.values[name] != "" {
			replacements = append(replacements, name+" with "+librdkafkaProperties[name])
		}
	}
	if len(replacements) == 0 {
		return nil
	}
	return fmt.Errorf("the file has librdkafka properties, but needs those of the Java client: replace %s; or use the --tls-* and --sasl-* flags instead",
		strings.Join(replacements, ", "))
}

// ReadClientConfig reads a client properties file as the tools read --command-config. The target has the file's bootstrap.servers,
// client.id, TLS and SASL settings; the map has the other properties. Unlike in the tools, a security property that has no effect is
// an error. Warnings about JAAS options are written to warnings.
func ReadClientConfig(file string, getenv func(string) string, warnings io.Writer) (operations.Target, map[string]string, error) {
	if _, err := os.Stat(file); err != nil { // readInput's error would need its Java class to be understood
		return operations.Target{}, nil, err
	}
	c := &call{
		Command: &Command{Err: warnings, Env: getenv},
		given:   &given{values: map[string][]string{"command-config": {file}}},
		tool:    &tool{class: "streambus"},
	}
	s, err := c.clientSettings([]string{"command-config"}, nil)
	if err != nil {
		return operations.Target{}, nil, err
	}
	s.fail(checkNotLibrdkafka(s)) // first, because such a file also lacks the properties that its protocol requires
	s.rejectClasses()
	t := operations.Target{Bootstrap: s.list("bootstrap.servers"), ClientID: s.text("client.id", "")}
	protocol := s.secure(&t)
	others := map[string]string{}
	var ignored []string
	for _, name := range slices.Sorted(maps.Keys(s.values)) {
		if s.used[name] {
			continue
		}
		if others[name] = s.text(name, ""); others[name] != "" && securityProperty.MatchString(name) {
			ignored = append(ignored, name)
		}
	}
	if len(ignored) > 0 {
		s.fail(fmt.Errorf("these security properties are unsupported, or have no effect with security.protocol=%s: %s", protocol, strings.Join(ignored, ", ")))
	}
	if s.err != nil {
		return operations.Target{}, nil, fmt.Errorf("%s: %w", file, s.err)
	}
	return t, others, nil
}
