package config

import (
	"crypto/subtle"
	"fmt"
	"log/slog"
)

// Secret is a value of type Password. It prints as [hidden] in every way: with fmt, in logs, as JSON and as YAML. Only Reveal returns the text.
// The zero Secret is one that is not set.
type Secret struct {
	// text is a pointer because fmt calls no methods on a field that is not exported, and would print the text itself.
	text *string
}

// NewSecret hides a text.
func NewSecret(text string) Secret { return Secret{&text} }

// IsSet tells whether there is a value. It may be empty.
func (s Secret) IsSet() bool { return s.text != nil }

// Reveal returns the text. It must not get into messages.
func (s Secret) Reveal() string {
	if s.text == nil {
		return ""
	}
	return *s.text
}

// Equal compares two secrets in constant time. Two that are not set are equal.
func (s Secret) Equal(other Secret) bool {
	return s.IsSet() == other.IsSet() && subtle.ConstantTimeCompare([]byte(s.Reveal()), []byte(other.Reveal())) == 1
}

func (s Secret) String() string {
	if s.text == nil {
		return ""
	}
	return hidden
}

// Format makes all verbs of fmt print what String returns.
func (s Secret) Format(f fmt.State, _ rune) { _, _ = f.Write([]byte(s.String())) }

// MarshalText is for JSON and YAML.
func (s Secret) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// LogValue is for slog.
func (s Secret) LogValue() slog.Value { return slog.StringValue(s.String()) }
