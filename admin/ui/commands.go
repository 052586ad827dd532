package ui

import (
	"net/url"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/streambus/streambus/admin/api"
)

// given marks a word of a command that users have chosen, such as the name of a group.
func given(word string) string { return givenMark + word }

const givenMark = "\x00"

// command makes a line for a shell that calls streambus. A given word that looks like a flag is none: a group may be called --all-groups.
func command(words ...string) string {
	line, names, end := "streambus", "", false
	for _, w := range words {
		if name, ok := strings.CutPrefix(w, givenMark); ok {
			names, end = names+" "+quoted(name), end || strings.HasPrefix(name, "-")
		}
	}
	for _, w := range words {
		name, ok := strings.CutPrefix(w, givenMark)
		if !ok || !end {
			line += " " + quoted(name)
		}
	}
	if end {
		line += " --" + names
	}
	return line
}

// flags returns --name value for values that are not empty.
func flags(pairs ...string) (words []string) {
	for i := 0; i < len(pairs); i += 2 {
		if pairs[i+1] != "" {
			words = append(words, pairs[i]+"="+pairs[i+1])
		}
	}
	return words
}

// curl makes a line that reads from the API. segments are the path below /v1.
func (v *visit) curl(path string, query ...string) string {
	return "curl " + v.credentials() + quoted(v.base()+address(path, query...))
}

// curlJSON makes a line that sends a request with a body. The path has the fields that omit names.
func (v *visit) curlJSON(method, path string, body proto.Message, omit ...string) string {
	sent := proto.Clone(body).ProtoReflect()
	for _, name := range omit {
		sent.Clear(sent.Descriptor().Fields().ByJSONName(name))
	}
	line := "curl "
	if method != "POST" {
		line += "-X " + method + " "
	}
	return line + v.credentials() + quoted(v.base()+path) + " --json " + quoted(string(api.AppendJSON(nil, sent.Interface())))
}

func (v *visit) base() string {
	if v.r.TLS != nil {
		return "https://" + v.r.Host
	}
	return v.r.Host
}

func (v *visit) credentials() string {
	if v.User == "" {
		return ""
	}
	return "-u " + quoted(v.User) + " "
}

// segment escapes a name for a path.
func segment(name string) string { return "/" + url.PathEscape(name) }

// quoted writes a word so that a shell takes it as it is.
func quoted(word string) string {
	plain := func(c rune) bool {
		return c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || strings.ContainsRune("-_./:=,+@%", c)
	}
	if word != "" && strings.IndexFunc(word, func(c rune) bool { return !plain(c) }) < 0 {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}

// curlDelete makes a line that deletes something. The address names one thing, and the query the others.
func (v *visit) curlDelete(path, name string, others []string) string {
	var pairs []string
	for _, other := range others {
		pairs = append(pairs, name, other)
	}
	return "curl -X DELETE " + v.credentials() + quoted(v.base()+address(path, pairs...))
}
