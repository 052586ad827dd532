// Package api has the messages of the admin API in JSON, and what is said of them in their .proto files. It knows no call and no
// connection: package admin/rpc does what the services promise, package admin/rest gives them addresses for curl. The messages are in
// streambus/v1, from which `make proto` makes the Go code (generate/).
//
// Read write_json.go first, which says how JSON differs from protobuf's own, then read_json.go.
package api

import (
	_ "embed"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// Timestamp is a time as messages have it.
func Timestamp(at time.Time) *timestamppb.Timestamp { return timestamppb.New(at) }

// fields.txt has a line for each field and method: its name, what must stay, and after a tab its comment.
//
//go:embed fields.txt
var fields string

var comments = sync.OnceValue(func() map[string]string {
	all := map[string]string{}
	for line := range strings.Lines(fields) {
		head, comment, _ := strings.Cut(strings.TrimSuffix(line, "\n"), "\t")
		name, _, _ := strings.Cut(head, " ")
		all[name] = comment
	}
	return all
})

// Comment returns what the .proto files say about a field or a method; empty if that is nothing.
func Comment(d protoreflect.Descriptor) string { return comments()[string(d.FullName())] }
