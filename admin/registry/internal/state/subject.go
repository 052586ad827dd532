package state

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

// Context is a namespace of subjects and ids. Its name starts with a dot.
type Context string

const (
	// DefaultContext holds the subjects that name no context.
	DefaultContext Context = "."
	// globalContext has no subjects. Its config and mode are the last fallback.
	globalContext Context = ".__GLOBAL"
)

// Subject is a qualified subject: NAME in the default context, otherwise :.CONTEXT:NAME. With an empty NAME, it stands for the context.
type Subject string

// AllContexts starts a subject prefix that matches in every context.
const AllContexts = ":*:"

const maxSubjectBytes = 1024

// ParseContext accepts a context's name with or without its dot and colons.
func ParseContext(name string) Context {
	return Context("." + strings.TrimPrefix(strings.Trim(name, ":"), "."))
}

// Qualify places a subject in c, unless it names its own context.
func (c Context) Qualify(name string) Subject {
	if strings.HasPrefix(name, ":.") {
		c, name = Subject(name).split()
	}
	if c == DefaultContext && !strings.HasPrefix(name, ":.") {
		return Subject(name)
	}
	return Subject(":" + string(c) + ":" + name)
}

func (s Subject) split() (Context, string) {
	if !strings.HasPrefix(string(s), ":.") {
		return DefaultContext, string(s)
	}
	context, name, _ := strings.Cut(string(s[1:]), ":")
	return Context(context), name
}

// Context returns the subject's context.
func (s Subject) Context() Context {
	context, _ := s.split()
	return context
}

// Name returns the subject without its context.
func (s Subject) Name() string {
	_, name := s.split()
	return name
}

// Topic returns the name of the topic resource whose ACLs protect the subject. It includes the context.
func (s Subject) Topic() string {
	for _, suffix := range [...]string{"-key", "-value"} {
		if topic, ok := strings.CutSuffix(string(s), suffix); ok && topic != "" {
			return topic
		}
	}
	return string(s)
}

// validate checks a subject or context before it is written.
func (s Subject) validate() error {
	text := string(s)
	name := s.Name()
	switch {
	case len(s) > maxSubjectBytes:
		return InvalidSubject.With("A subject is limited to %d bytes.", maxSubjectBytes)
	case !utf8.ValidString(text), strings.ContainsFunc(text, unicode.IsControl), strings.HasPrefix(name, AllContexts), strings.HasPrefix(name, ":."),
		name == "__GLOBAL", name == "__EMPTY", name != "" && s.Context() == globalContext:
		return InvalidSubject.With("The subject %q is not valid.", s)
	}
	return nil
}
