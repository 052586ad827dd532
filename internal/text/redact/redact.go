// Package redact hides credentials in text that leaves a node, such as the audit log and support bundles. It matches patterns instead of
// parsing, so it also works on invalid values and within log lines. In doubt it hides too much. It does not know which configs are secret:
// its callers omit those.
package redact

import "regexp"

// userInfo extends to the last @ of the authority, as in net/url, because a password may contain that character and quotes unescaped.
var userInfo = regexp.MustCompile(`://[^/\s]*@`)

// URLs hides the user name and password of every URL in a text.
func URLs(text string) string { return userInfo.ReplaceAllLiteralString(text, "://[hidden]@") }
