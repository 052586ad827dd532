package machine

import (
	"slices"
	"strconv"
	"strings"
)

// TimerKinds lists the timer key prefixes of one group type. Each prefix ends with a space. A prefix in OfGroup is
// followed by the group ID, and a prefix in OfMember by the group and member IDs (see MemberTimer).
type TimerKinds struct{ OfGroup, OfMember []string }

// Parse splits a timer key into its parts. ok is false if the key is malformed or has none of the prefixes.
func (k *TimerKinds) Parse(key string) (kind, group, member string, ok bool) {
	end := strings.IndexByte(key, ' ') + 1
	kind, rest := key[:end], key[end:]
	switch {
	case slices.Contains(k.OfGroup, kind):
		return kind, rest, "", true
	case slices.Contains(k.OfMember, kind):
		group, member, ok = parseMember(rest)
		return kind, group, member, ok
	}
	return "", "", "", false
}

// MemberTimer returns the key of a group member's timer, such as "session 5:group member". The group ID is prefixed
// with its length, because both IDs may contain any character.
func MemberTimer(kind, group, member string) string {
	return kind + strconv.Itoa(len(group)) + ":" + group + " " + member
}

// parseMember parses the part of a MemberTimer key that follows the kind.
func parseMember(rest string) (group, member string, ok bool) {
	digits, rest, _ := strings.Cut(rest, ":")
	if n, err := strconv.Atoi(digits); err == nil && n >= 0 && n < len(rest) {
		return rest[:n], rest[n+1:], true
	}
	return "", "", false
}
