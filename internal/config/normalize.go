package config

import (
	"net"
	"regexp"
	"strings"
)

// normalize rewrites the alternative spellings that Kafka accepts for a static property, so that its readers see only one.
func normalize(key, text string) string {
	switch key {
	case "inter.broker.listener.name", "controller.listener.names":
		return strings.ToUpper(text)
	case "controller.quorum.voters", "controller.quorum.bootstrap.servers":
		entries := splitList(javaTrim(text))
		for i, entry := range entries {
			if m := quorumAddress.FindStringSubmatch(entry); m != nil {
				entries[i] = m[1] + net.JoinHostPort(strings.Trim(m[2], "[]"), m[3])
			}
		}
		return strings.Join(entries, ",")
	}
	if base, _ := listenerBase(key); base == "ssl.client.auth" { // Kafka requires lower case only without the prefix
		return strings.ToLower(text)
	}
	return text
}

// hostPattern matches a host name, which may be empty, or an IP address. The brackets of an IPv6 address are optional.
const hostPattern = `\[[\w:.%-]*\]|[\w.-]*|[[:xdigit:]]*:[[:xdigit:]]*:[\w:.%-]*`

// quorumAddress matches [ID@][LISTENER://]HOST:PORT.
var quorumAddress = regexp.MustCompile(`^([^@]*@)?(?:[\w.%-]*://)?(` + hostPattern + `):(\d+)$`)
