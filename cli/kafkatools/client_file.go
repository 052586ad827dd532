package kafkatools

import (
	"fmt"
	"io"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/streambus/streambus/cli"
)

// securityProperty matches the names of a client's TLS and SASL properties, also if they are misspelled further on.
var securityProperty = regexp.MustCompile(`(?i)^(ssl|sasl|security)[._-]`)

// ReadClientConfig reads a client properties file as the tools read --command-config. The target has the file's bootstrap.servers,
// client.id, TLS and SASL settings; the map has the other properties. Unlike in the tools, a security property that has no effect is
// an error. Warnings about JAAS options are written to warnings.
func ReadClientConfig(file string, getenv func(string) string, warnings io.Writer) (cli.Target, map[string]string, error) {
	if _, err := os.Stat(file); err != nil { // readInput's error would need its Java class to be understood
		return cli.Target{}, nil, err
	}
	c := &call{
		Command: &Command{Err: warnings, Env: getenv},
		given:   &given{values: map[string][]string{"command-config": {file}}},
		tool:    &tool{class: "streambus"},
	}
	s, err := c.clientSettings([]string{"command-config"}, nil)
	if err != nil {
		return cli.Target{}, nil, err
	}
	s.reject(noClasses, classProperties...)
	t := cli.Target{Bootstrap: s.list("bootstrap.servers"), ClientID: s.text("client.id", "")}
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
		return cli.Target{}, nil, fmt.Errorf("%s: %w", file, s.err)
	}
	return t, others, nil
}
