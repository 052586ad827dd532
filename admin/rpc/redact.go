package rpc

// A bundle's data should contain no secrets, because brokers do not return configs of type password. This file redacts secrets in
// unexpected places: in URLs, and in unknown properties, which appear in the log.

import (
	"bytes"
	"encoding/json"
	"regexp"

	"github.com/streambus/streambus/internal/text/redact"
)

const (
	secretNamePattern    = `(?i:password|passwd|secret|token|credential|api.?key)[\w.-]*`
	stringPattern        = `"(?:[^"\\]|\\.)*"`
	escapedStringPattern = `\\"(?:[^"\\]|\\\\\\"|\\[^"])*\\?"` // a string within a string
)

var (
	secretPair   = regexp.MustCompile(`(` + secretNamePattern + `\\?["']?\s*[=:]\s*)(` + stringPattern + `|` + escapedStringPattern + `|'[^'\n]*'|"[^"\n]+|[^\s,;&"\]})]+)`)
	secretMember = regexp.MustCompile(`(` + secretNamePattern + `":\s*)` + stringPattern)
	jsonString   = regexp.MustCompile(stringPattern)
)

func redactText(text []byte) []byte {
	return secretPair.ReplaceAll([]byte(redact.URLs(string(text))), []byte(`${1}[hidden]`))
}

// redactJSON changes only the contents of strings, so a valid document stays valid.
func redactJSON(document []byte) []byte {
	return jsonString.ReplaceAllFunc(secretMember.ReplaceAll(document, []byte(`${1}"[hidden]"`)), func(literal []byte) []byte {
		if !bytes.ContainsAny(literal, "=:") {
			return literal
		}
		var text string
		_ = json.Unmarshal(literal, &text) // the document is valid
		redacted, _ := json.Marshal(string(redactText([]byte(text))))
		return redacted
	})
}
