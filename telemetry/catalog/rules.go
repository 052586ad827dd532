package catalog

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
)

// Rules returns the alerts as a file of rules for Prometheus.
func Rules() []byte {
	var b bytes.Buffer
	b.WriteString("# Made by: streambus telemetry alerts. The scrape job is called streambus.\ngroups:\n  - name: streambus\n    rules:\n")
	for _, a := range Alerts {
		fmt.Fprintf(&b, "      - alert: Streambus%s\n        expr: %s\n", a.Name, quoted(a.Expr))
		if a.For > 0 {
			fmt.Fprintf(&b, "        for: %dm\n", int(a.For.Minutes()))
		}
		fmt.Fprintf(&b, "        annotations:\n          summary: %s\n", quoted(plain(a.Meaning)))
	}
	return b.Bytes()
}

// quoted is a string of JSON, which is one of YAML, too.
func quoted(s string) string {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	_ = e.Encode(s) // a string can always be encoded
	return strings.TrimSpace(b.String())
}

// plain is Markdown without its marks.
func plain(s string) string { return strings.ReplaceAll(s, "`", "") }
