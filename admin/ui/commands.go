package ui

import (
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/streambus/streambus/admin/api"
	"github.com/streambus/streambus/admin/rpc"
)

// positional marks a user-supplied argument of a command, such as a group name.
func positional(word string) string { return positionalMark + word }

const positionalMark = "\x00"

// command builds a streambus command line. If a positional argument looks like a flag, all of them are placed after "--": a group may be
// named --all-groups.
func command(words ...string) string {
	line, names, end := "streambus", "", false
	for _, w := range words {
		if name, ok := strings.CutPrefix(w, positionalMark); ok {
			names, end = names+" "+quoted(name), end || strings.HasPrefix(name, "-")
		}
	}
	for _, w := range words {
		name, ok := strings.CutPrefix(w, positionalMark)
		if !ok || !end {
			line += " " + quoted(name)
		}
	}
	if end {
		line += " --" + names
	}
	return line
}

// shell builds the commands that reach this cluster as the user of a page.
type shell struct {
	url             string // of the admin listener
	user            string // empty without a login
	bootstrap       string // empty if no broker is up
	builtInRegistry bool   // records are decoded with it
}

func newShell(r *http.Request, user string, o *Options) shell {
	s := shell{url: rpc.Scheme(r) + "://" + r.Host, user: user, builtInRegistry: o.Schemas != nil && o.Schemas.BuiltIn()}
	if o.Address != nil {
		s.bootstrap = o.Address()
	}
	return s
}

const defaultBootstrap = "127.0.0.1:9092"

// withBootstrap adds a broker's address to a line that command has made, unless it is the default or the line needs none.
func (s shell) withBootstrap(line string) string {
	if !strings.HasPrefix(line, "streambus ") || strings.HasPrefix(line, "streambus doctor ") || strings.HasPrefix(line, "streambus schema ") {
		return line
	}
	if s.bootstrap == "" || s.bootstrap == defaultBootstrap {
		return line
	}
	end := 0 // of the flags
	for inQuotes := false; end < len(line) && (inQuotes || !strings.HasPrefix(line[end:], " -- ")); end++ {
		if line[end] == '\'' && (inQuotes || line[end-1] != '\\') {
			inQuotes = !inQuotes
		}
	}
	return line[:end] + " -b " + quoted(s.bootstrap) + line[end:]
}

// registryFlags points a command at the built-in registry on this listener.
func (s shell) registryFlags() []string {
	return flags("--registry", s.url+registryPrefix, "--registry-user", s.user)
}

func (s shell) schemaCommand(words ...string) string {
	return command(slices.Concat([]string{"schema"}, words, s.registryFlags())...)
}

// decodeFlags returns the flags with which consume decodes records as the page does. The address of an external registry is not disclosed.
func (s shell) decodeFlags(filter string, decodeValues bool) []string {
	words := append(flags("--filter", filter), when(decodeValues, "--decode=value")...)
	if len(words) > 0 && s.builtInRegistry {
		words = append(words, s.registryFlags()...)
	}
	return words
}

// flags returns --name=value for values that are not empty.
func flags(pairs ...string) (words []string) {
	for i := 0; i < len(pairs); i += 2 {
		if pairs[i+1] != "" {
			words = append(words, pairs[i]+"="+pairs[i+1])
		}
	}
	return words
}

// curl returns the command for a GET request to the API. query has pairs of names and values.
func (s shell) curl(path string, query ...string) string {
	return "curl " + s.credentials() + quoted(s.base()+buildURL(path, query...))
}

// curlJSON returns the command for a request with a JSON body. It clears the fields in omit, such as those already in the path.
func (s shell) curlJSON(method, path string, body proto.Message, omit ...string) string {
	sent := proto.Clone(body).ProtoReflect()
	for _, name := range omit {
		sent.Clear(sent.Descriptor().Fields().ByJSONName(name))
	}
	line := "curl "
	if method != "POST" {
		line += "-X " + method + " "
	}
	return line + s.credentials() + quoted(s.base()+path) + " --json " + quoted(requestJSON(sent.Interface()))
}

// requestJSON omits the fields that are not set, because the API rejects an empty selector, such as a quota's client ID.
func requestJSON(m proto.Message) string {
	var values map[string]json.RawMessage
	_ = json.Unmarshal(api.AppendJSON(nil, m), &values) // always an object
	var members []string
	fields := m.ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		if f := fields.Get(i); m.ProtoReflect().Has(f) {
			members = append(members, `"`+f.JSONName()+`":`+string(values[f.JSONName()]))
		}
	}
	return "{" + strings.Join(members, ",") + "}"
}

func (s shell) base() string { return strings.TrimPrefix(s.url, "http://") }

func (s shell) credentials() string {
	if s.user == "" {
		return ""
	}
	return "-u " + quoted(s.user) + " "
}

// segment escapes a name for a path.
func segment(name string) string { return "/" + url.PathEscape(name) }

// quoted quotes an argument for the shell, if necessary.
func quoted(word string) string {
	plain := func(c rune) bool {
		return c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || strings.ContainsRune("-_./:=,+@%", c)
	}
	if word != "" && strings.IndexFunc(word, func(c rune) bool { return !plain(c) }) < 0 {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}

// curlDelete returns the command for a DELETE request. The path names one resource, and the query the others.
func (s shell) curlDelete(path, name string, others []string) string {
	var pairs []string
	for _, other := range others {
		pairs = append(pairs, name, other)
	}
	return "curl -X DELETE " + s.credentials() + quoted(s.base()+buildURL(path, pairs...))
}

// registryCurl returns the curl command for a callRegistry.
func (s shell) registryCurl(method, path string, body any) string {
	line := s.curl(registryPrefix+path) + " -X " + method
	if body != nil {
		text, _ := json.Marshal(body) // it has only strings and numbers
		line += " --json " + quoted(string(text))
	}
	return line
}
