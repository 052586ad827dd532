package operations

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/streambus/streambus/internal/text/topicname"
	"github.com/streambus/streambus/security"
)

// Kafka and schema registries store any name, and compare it exactly. A rule with a mistyped one is listed like any other, and has no effect.
// The functions in this file find such names for the commands, the admin API and the console. They never correct one. Only a new rule is
// checked, so that an existing one can be applied again, changed and removed.

// NameProblems are the reasons why a rule does not match what it appears to. Each is a sentence with a fact and a remedy.
type NameProblems []string

// Err returns a UsageError, or nil if there is no problem.
func (p NameProblems) Err() error {
	if len(p) == 0 {
		return nil
	}
	return Usagef("%s. To keep the name as it is, use --force", strings.Join(p, ". "))
}

func problemf(format string, args ...any) NameProblems {
	return NameProblems{fmt.Sprintf(format, args...)}
}

// Problems checks an ACL whose fields are all set.
func (a ACL) Problems() NameProblems {
	return slices.Concat(a.ResourceProblems(), PrincipalProblems(a.Principal), HostProblems(a.Host))
}

// aclProblems returns the first distinct problems of some ACLs, which are often combinations of a few names.
func aclProblems(list []ACL) (problems NameProblems) {
	const maxProblems = 10
	for _, a := range list {
		for _, p := range a.Problems() {
			if len(problems) < maxProblems && !slices.Contains(problems, p) {
				problems = append(problems, p)
			}
		}
	}
	return problems
}

// ResourceProblems is the part of Problems that is about the resource.
func (a ACL) ResourceProblems() NameProblems {
	name, literal := a.ResourceName, a.PatternType == "LITERAL"
	prefix, starred := strings.CutSuffix(name, "*")
	illegalTopic := a.ResourceType == "TOPIC" && (!topicname.IsPrefix(name) || (literal && !topicname.IsLegal(name)))
	switch {
	case name == "*" && literal:
		return nil
	case name == "*":
		return problemf("The prefix * is not a wildcard: for all names, use the pattern type literal")
	case starred:
		return problemf("The * in %.300q is not a wildcard: use the name %.300q with the pattern type prefixed", name, prefix)
	case illegalTopic && strings.Contains(name, ","):
		return problemf("A topic name cannot contain a comma, as %.300q does: add an ACL for each topic", name)
	case illegalTopic:
		return problemf("No topic can match %.300q: a name has up to %d ASCII letters, digits, '.', '_' and '-'", name, topicname.MaxLength)
	case a.ResourceType == "USER" && literal:
		return PrincipalProblems(name)
	case strings.HasPrefix(name, "*"):
		return problemf("The * in %.300q is not a wildcard, and no pattern type matches a suffix: add an ACL for each name", name)
	}
	return invisibleProblems("resource name", name)
}

// principalTypes are the types that ACLs are evaluated for. On Apache Kafka, a custom principal builder can add others.
var principalTypes = []string{security.UserType, security.GroupType, security.IcebergType}

// cutPrincipalType splits a text that begins with one of principalTypes in any case, and returns the type as it must be written.
func cutPrincipalType(text string) (kind, name string, found bool) {
	given, name, found := strings.Cut(text, ":")
	i := slices.IndexFunc(principalTypes, func(known string) bool { return strings.EqualFold(known, strings.TrimSpace(given)) })
	if !found || i < 0 {
		return "", "", false
	}
	return principalTypes[i], name, true
}

// PrincipalProblems checks the principal of an ACL, which has a type.
func PrincipalProblems(principal string) NameProblems {
	kind, name, known := cutPrincipalType(principal)
	innerKind, innerName, twice := cutPrincipalType(name)
	switch {
	case !known:
		return problemf("The principal %.300q has neither the type User nor Group: for a user of that name, write %.300q", principal, "User:"+principal)
	case principal != kind+":"+name:
		return problemf("Principal types are compared exactly, so %.300q matches no client: write %.300q", principal, kind+":"+name)
	case name == "":
		return problemf("The principal %q has no name: add one, or write User:* for all users", principal)
	case twice && kind == security.UserType:
		return problemf("The principal %.300q has two types: write %.300q", principal, innerKind+":"+innerName)
	case continuesList(name):
		return problemf("The principal %.300q is not a list: add an ACL for each principal", principal)
	case strings.HasSuffix(name, "*") && (name != "*" || kind == security.IcebergType):
		return problemf("The * in %.300q is not a wildcard: add an ACL for each principal, or write User:* for all users", principal)
	}
	return invisibleProblems("principal name", name)
}

// continuesList reports whether a name is followed by another principal, as in super.users. A distinguished name has commas too.
func continuesList(name string) bool {
	_, rest, _ := strings.Cut(strings.ReplaceAll(name, ";", ","), ",")
	return slices.ContainsFunc(strings.Split(rest, ","), func(item string) bool {
		_, _, typed := cutPrincipalType(item)
		return typed
	})
}

// HostProblems checks the host of an ACL.
func HostProblems(host string) NameProblems {
	if security.HostCanMatch(host) {
		return nil
	}
	return problemf("The host %.300q matches no client, because only IP addresses are compared: use an address, a range such as 10.0.0.0/8, or *", host)
}

// UserProblems checks the name of a user, which is a principal without its type.
func UserProblems(user string) NameProblems {
	switch kind, name, typed := cutPrincipalType(user); {
	case kind == security.UserType:
		return problemf("A user name has no type, so %.300q is not the user %.300q: omit the type", user, name)
	case typed:
		return problemf("Here %.300q is the name of a single user, because only ACLs take the type %s: name a user", user, kind)
	}
	return invisibleProblems("user name", user)
}

// Problems checks the user and the client id. The broker rejects an invalid IP address.
func (e QuotaEntity) Problems() NameProblems {
	problems := slices.Concat(UserProblems(e.User), invisibleProblems("client id", e.ClientID))
	for _, name := range []string{e.User, e.ClientID} {
		if strings.HasSuffix(name, "*") {
			problems = append(problems, problemf("The * in %.300q is not a wildcard: set a quota for each name, or the default quota", name)...)
		}
		if strings.Trim(name, "()<>") == "default" && name != "default" { // as the lists of StreamBus and Kafka show it
			problems = append(problems, problemf("Here %q is a single name, and not the default: select the default quota instead", name)...)
		}
	}
	return problems
}

// SubjectProblems checks the name of a schema registry's subject.
func SubjectProblems(subject string) NameProblems { return invisibleProblems("subject", subject) }

// invisibleProblems finds the characters that make a name look like another one.
func invisibleProblems(what, name string) NameProblems {
	visible := strings.TrimSpace(strings.Map(func(r rune) rune {
		if strconv.IsPrint(r) {
			return r
		}
		if unicode.IsSpace(r) {
			return ' '
		}
		return -1
	}, name))
	if visible == name {
		return nil
	}
	return problemf("The %s %.300q differs from %.300q by spaces or invisible characters: remove them", what, name, visible)
}
