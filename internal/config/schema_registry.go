package config

import (
	"net/url"
	"regexp"
	"strings"
)

var subjectStrategies = oneOf{
	"io.confluent.kafka.serializers.subject.TopicNameStrategy",
	"io.confluent.kafka.serializers.subject.RecordNameStrategy",
	"io.confluent.kafka.serializers.subject.TopicRecordNameStrategy",
}

// topicPart matches the entries of schema.registry.prefixed.bytes.
var topicPart = regexp.MustCompile(`^[a-zA-Z0-9._*-]*(-key|-value|\*)$`)

// checkSchemaRegistry refuses a password in an address, which would be printed with it, and prefixed bytes that name no key or value.
func checkSchemaRegistry(c *Config) error {
	const addresses, login = "schema.registry.url", "schema.registry.basic.auth.user.info"
	for _, text := range c.List(addresses) {
		u, err := url.Parse(text)
		if strings.Contains(text, "@") {
			return &Error{Key: addresses, Value: hidden, Reason: "set the user and password in " + login, Source: c.get(addresses).source}
		}
		if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
			return c.bad(addresses, "expected addresses like http://host:port")
		}
	}
	if given := c.Secret(login); given.IsSet() && !strings.Contains(given.Reveal(), ":") {
		return &Error{Key: login, Value: hidden, Reason: "expected user:password", Source: c.get(login).source}
	}
	const prefixed = "schema.registry.prefixed.bytes"
	for _, pattern := range c.List(prefixed) {
		if !topicPart.MatchString(pattern) {
			return c.bad(prefixed, "expected entries like TOPIC-key or TOPIC-value, in which * matches any text")
		}
	}
	return nil
}
