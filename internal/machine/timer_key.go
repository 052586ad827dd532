package machine

import (
	"slices"
	"strconv"
	"strings"
)

// TimerKinds are what the keys of the timers of one kind of groups begin with: those of a whole group, which have its id behind that, and those of
// members (MemberTimer).
type TimerKinds struct{ OfGroup, OfMember []string }

// Parse reads a timer's key; false if it is none of these.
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

// MemberTimer is the key of a timer that belongs to a member of a group: "session 5:group member". Both ids may have any characters.
func MemberTimer(kind, group, member string) string {
	return kind + strconv.Itoa(len(group)) + ":" + group + " " + member
}

// parseMember reads what MemberTimer has made, without the kind.
func parseMember(rest string) (group, member string, ok bool) {
	digits, rest, _ := strings.Cut(rest, ":")
	if n, err := strconv.Atoi(digits); err == nil && n >= 0 && n < len(rest) {
		return rest[:n], rest[n+1:], true
	}
	return "", "", false
}
