package controller

import (
	"strings"

	"github.com/streambus/streambus/kafkaproto"
)

// maxNameLength leaves room for "-00000.index" within the 255 characters that file systems allow: Kafka's limit.
const maxNameLength = 249

// ValidateTopicName checks a name as Kafka does. Errors: INVALID_TOPIC_EXCEPTION.
func ValidateTopicName(name string) error {
	bad := kafkaproto.ErrInvalidTopicException
	switch {
	case name == "":
		return bad.With("Topic name is invalid: the empty string is not allowed")
	case name == "." || name == "..":
		return bad.With("Topic name is invalid: '%s' is not allowed", name)
	case len(name) > maxNameLength:
		return bad.With("Topic name is invalid: the length of '%s' is longer than the max allowed length %d", name, maxNameLength)
	case strings.ContainsFunc(name, func(r rune) bool { return !legalInName(r) }):
		return bad.With("Topic name is invalid: '%s' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'", name)
	}
	return nil
}

func legalInName(r rune) bool {
	return r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || r == '.' || r == '_' || r == '-'
}

// Metric names turn '.' into '_', so a topic is not created beside one that differs in nothing else. As in Kafka two of the same
// request don't see each other, so that both may exist.
func hasCollisionChars(name string) bool { return strings.ContainsAny(name, "._") }

// unifiedPrefix begins the keys of all topics whose metrics would have the same name. It ends in a byte that no name has.
func unifiedPrefix(name string) string { return strings.ReplaceAll(name, ".", "_") + "\x00" }

func unifiedKey(name string) string { return unifiedPrefix(name) + name }

// collidesWith finds a topic whose name differs from this one in '.' and '_' alone.
func (img *Image) collidesWith(name string) (other string, ok bool) {
	if !hasCollisionChars(name) {
		return "", false
	}
	for _, other := range img.unifiedNames.withPrefix(unifiedPrefix(name)) {
		return other, true
	}
	return "", false
}
