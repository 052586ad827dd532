// Package topicname has Kafka's rule for the names of topics, for the controller that enforces it and for the commands that predict it.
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
