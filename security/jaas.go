package security

import (
	"errors"
	"fmt"
	"strings"

	"github.com/streambus/streambus/internal/config"
)

// LoginModule is an entry of a JAAS configuration: a Java class and its options. StreamBus runs no such class, but reads from the options of
// Kafka's own ones what they would.
type LoginModule struct {
	Class   string
	Options map[string]config.Secret // some are passwords
}

// Classes of Kafka that have a meaning here.
const (
	PlainLoginModule = "org.apache.kafka.common.security.plain.PlainLoginModule"
	ScramLoginModule = "org.apache.kafka.common.security.scram.ScramLoginModule"
	OAuthLoginModule = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule"
)

// ParseJAASConfig reads the value of sasl.jaas.config, which has one entry:
//
//	org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="secret";
//
// Errors don't show values, which may be passwords.
func ParseJAASConfig(text string) (LoginModule, error) {
	t := javaTokenizer{input: []rune(text), wordChars: "-_$", quotes: `"'`, line: 1}
	var modules []LoginModule
	for t.next(); t.kind != endOfText; t.next() {
		m, err := t.loginModule()
		if err != nil {
			return LoginModule{}, err
		}
		modules = append(modules, m)
	}
	switch len(modules) {
	case 0:
		return LoginModule{}, errors.New("Login module not specified in JAAS config")
	case 1:
		return modules[0], nil
	}
	return LoginModule{}, fmt.Errorf("JAAS config property contains %d login modules, should be 1 module", len(modules))
}

// JAASFile is a file of JAAS configurations, as java.security.auth.login.config names it: entries by the name of their context.
type JAASFile map[string][]LoginModule

// ParseJAASFile reads such a file:
//
//	KafkaServer { org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="secret"; };
func ParseJAASFile(text string) (JAASFile, error) {
	t := javaTokenizer{input: []rune(text), wordChars: "-_$*", quotes: `"`, line: 1}
	file := JAASFile{}
	for t.next(); t.kind != endOfText; t.next() {
		name := t.text
		if t.next(); t.kind != '{' {
			return nil, t.expected("{")
		}
		modules := []LoginModule{}
		for t.next(); t.kind != '}'; t.next() {
			m, err := t.loginModule()
			if err != nil {
				return nil, err
			}
			if err := m.expand(t.line); err != nil {
				return nil, err
			}
			modules = append(modules, m)
		}
		if t.next(); t.kind != ';' {
			return nil, t.expected(";")
		}
		if _, ok := file[name]; ok {
			return nil, fmt.Errorf("line %d: duplicate entry for %s", t.line, name)
		}
		file[name] = modules
	}
	return file, nil
}

// ForListener returns the entries that hold for a listener: those of its own context, else of KafkaServer.
func (f JAASFile) ForListener(name string) []LoginModule {
	if own := f[strings.ToLower(name)+".KafkaServer"]; len(own) > 0 {
		return own
	}
	return f["KafkaServer"]
}

// Option finds an option in the entries of a class. The first one that has it counts.
func Option(modules []LoginModule, class, name string) (config.Secret, bool) {
	for _, m := range modules {
		if value, ok := m.Options[name]; ok && m.Class == class {
			return value, true
		}
	}
	return config.Secret{}, false
}

// PlainPasswords finds the passwords that the entries have for PLAIN: user_alice="secret".
func PlainPasswords(modules []LoginModule) func(user string) (config.Secret, bool) {
	return func(user string) (config.Secret, bool) { return Option(modules, PlainLoginModule, "user_"+user) }
}

// loginModule reads an entry up to its semicolon. The tokenizer stands on the first token.
func (t *javaTokenizer) loginModule() (LoginModule, error) {
	m := LoginModule{Class: t.text, Options: map[string]config.Secret{}}
	if !t.isText() {
		return m, t.expected("the class of a login module")
	}
	t.next()
	switch strings.ToLower(t.text) {
	case "required", "requisite", "sufficient", "optional":
	default:
		return m, t.expected("required, requisite, sufficient or optional")
	}
	for t.next(); t.kind != ';'; t.next() {
		key := t.text
		if !t.isText() {
			return m, t.expected("an option or a semicolon")
		}
		if t.next(); t.kind != '=' {
			return m, t.expected("= after " + key)
		}
		if t.next(); !t.isText() {
			return m, t.expected("a value for " + key + ", in quotes if it has more than letters and digits or begins with a digit,")
		}
		m.Options[key] = config.NewSecret(t.text)
	}
	return m, nil
}

// expand refuses values with ${NAME}, which Java replaces by a property of its own process. ${/} is a slash.
func (m *LoginModule) expand(line int) error {
	for key, value := range m.Options {
		text := strings.ReplaceAll(value.Reveal(), "${/}", "/")
		if i := strings.Index(text, "${"); i >= 0 && !strings.HasPrefix(text[i:], "${{") && strings.Contains(text[i:], "}") {
			return fmt.Errorf("line %d: the value of %s refers to a Java system property, which is not supported", line, key)
		}
		m.Options[key] = config.NewSecret(text)
	}
	return nil
}
