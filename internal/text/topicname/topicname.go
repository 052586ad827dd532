// Package topicname has Kafka's rule for the names of topics. The controller enforces it, and the commands use it to find ACLs that no
// topic can match. It checks only the spelling, and never whether a name exists or collides with another one. Start at IsLegal.
package topicname

import "strings"

// MaxLength leaves space for a partition suffix within the 255 characters of a file name.
const MaxLength = 249

// IsLegal reports whether a topic can have a name.
func IsLegal(name string) bool {
	return name != "" && name != "." && name != ".." && IsPrefix(name)
}

// IsPrefix reports whether a legal name can begin with a text.
func IsPrefix(text string) bool {
	return len(text) <= MaxLength && !strings.ContainsFunc(text, func(r rune) bool {
		return (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') && (r < '0' || r > '9') && r != '.' && r != '_' && r != '-'
	})
}
