// Package librdkafka recognizes the clients that are built on librdkafka, by the software name and version in their ApiVersions request.
// The workarounds themselves are with the requests that they affect.
package librdkafka

import (
	"strconv"
	"strings"
)

// Is reports whether a client is librdkafka or wraps it.
func Is(software, version string) bool {
	return strings.Contains(software, "rdkafka") || strings.Contains(version, "rdkafka") || strings.HasPrefix(software, "confluent-kafka")
}

// IdentifiesBrokersByID reports whether a client is known to use librdkafka 2.10 or later. Most wrappers have version numbers of their own.
func IdentifiesBrokersByID(software, version string) bool {
	_, library, named := strings.Cut(version, "rdkafka-")
	if !named && (software == "librdkafka" || software == "confluent-kafka-go" || software == "confluent-kafka-dotnet") {
		library = version
	}
	parts := strings.SplitN(strings.TrimPrefix(library, "v")+".", ".", 3)
	major, _ := strconv.Atoi(parts[0]) // 0 for an unknown format
	minor, _ := strconv.Atoi(parts[1])
	return major > 2 || major == 2 && minor >= 10
}
