package controller

import (
	"strings"

	"github.com/streambus/streambus/internal/text/topicname"
	"github.com/streambus/streambus/kafkaproto"
)

// ValidateTopicName checks a name as Kafka does. Errors: INVALID_TOPIC_EXCEPTION.
func ValidateTopicName(name string) error {
	bad := kafkaproto.ErrInvalidTopicException
	switch {
	case name == "":
		return bad.With("Topic name is invalid: the empty string is not allowed")
	case name == "." || name == "..":
		return bad.With("Topic name is invalid: '%s' is not allowed", name)
	case len(name) > topicname.MaxLength:
		return bad.With("Topic name is invalid: the length of '%s' is longer than the max allowed length %d", name, topicname.MaxLength)
	case !topicname.IsLegal(name):
		return bad.With("Topic name is invalid: '%s' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'", name)
	}
	return nil
}

// hasCollisionChars reports whether a name contains '.' or '_'. Metric names replace '.' with '_', so a new topic must
// differ from the existing ones in more than these characters. As in Kafka, the topics of one request are not checked
// against each other, so colliding names can exist.
func hasCollisionChars(name string) bool { return strings.ContainsAny(name, "._") }

// unifiedPrefix returns the key prefix that all topics with the same metric name share. It ends in a byte that no name
// contains.
func unifiedPrefix(name string) string { return strings.ReplaceAll(name, ".", "_") + "\x00" }

func unifiedKey(name string) string { return unifiedPrefix(name) + name }

// collidesWith finds a topic whose name differs from the given one only in '.' and '_'.
func (img *Image) collidesWith(name string) (other string, ok bool) {
	if !hasCollisionChars(name) {
		return "", false
	}
	for _, other := range img.unifiedNames.withPrefix(unifiedPrefix(name)) {
		return other, true
	}
	return "", false
}
