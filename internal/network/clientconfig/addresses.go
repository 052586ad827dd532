package clientconfig

import (
	"errors"
	"fmt"
	"net"
	"strings"
)

// Protocol is a value of Kafka's security.protocol.
type Protocol string

// The security protocols.
const (
	Plaintext     Protocol = "PLAINTEXT"
	SSL           Protocol = "SSL"
	SASLPlaintext Protocol = "SASL_PLAINTEXT"
	SASLSSL       Protocol = "SASL_SSL"
)

// ProtocolOf returns the protocol of a connection with or without TLS and SASL.
func ProtocolOf(tls, sasl bool) Protocol {
	switch {
	case tls && sasl:
		return SASLSSL
	case tls:
		return SSL
	case sasl:
		return SASLPlaintext
	}
	return Plaintext
}

// ProtocolError reports an address whose prefix is not the protocol of the connection.
type ProtocolError struct{ Prefix, Configured Protocol }

func (e *ProtocolError) Error() string {
	return fmt.Sprintf("the bootstrap address has the prefix %s://, but the connection would use %s", e.Prefix, e.Configured)
}

// Addresses splits comma-separated lists of bootstrap addresses, removes prefixes such as PLAINTEXT://, and adds the default port
// where it is missing.
//
// Kafka's clients ignore the prefix, so SSL://host alone connects in plaintext. Here it must be the configured protocol. Other
// listener names are rejected, because they do not show which protocol the user expects.
func Addresses(bootstrap []string, configured Protocol) ([]string, error) {
	var seeds []string
	for _, list := range bootstrap {
		for part := range strings.SplitSeq(list, ",") {
			if part = strings.TrimSpace(part); part == "" {
				continue
			}
			address, err := trimPrefix(part, configured)
			if err != nil {
				return nil, err
			}
			if _, _, err := net.SplitHostPort(address); err != nil {
				address = net.JoinHostPort(strings.Trim(address, "[]"), "9092")
			}
			seeds = append(seeds, address)
		}
	}
	if len(seeds) == 0 {
		return nil, errors.New("no bootstrap address given")
	}
	return seeds, nil
}

// trimPrefix checks and removes the prefix. Its errors omit the rest of the address, because a URL may contain a password.
func trimPrefix(address string, configured Protocol) (string, error) {
	name, rest, found := strings.Cut(address, "://")
	if !found {
		return address, nil
	}
	switch prefix := Protocol(strings.ToUpper(name)); {
	case prefix != Plaintext && prefix != SSL && prefix != SASLPlaintext && prefix != SASLSSL:
		return "", fmt.Errorf("the bootstrap address prefix %s:// is not PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL: use host:port", name)
	case rest == "" || strings.ContainsAny(rest, "/@"):
		return "", fmt.Errorf("the bootstrap address prefix %s:// must be followed by host:port only", name)
	case prefix != configured:
		return "", &ProtocolError{Prefix: prefix, Configured: configured}
	}
	return rest, nil
}
