package cli

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/streambus/streambus/admin/operations"
)

var aclColumns = []string{"RESOURCE", "NAME", "PATTERN", "PRINCIPAL", "PERMISSION", "OPERATION", "HOST"}

func aclCells(a operations.ACL) []any {
	return []any{a.ResourceType, a.ResourceName, a.PatternType, a.Principal, a.Permission, a.Operation, a.Host}
}

// WriteACLList prints one line for each ACL.
func WriteACLList(w io.Writer, l operations.ACLList) error {
	t := NewTableWriter(w, aclColumns...)
	for _, a := range l {
		t.Row(aclCells(a)...)
	}
	return t.Flush()
}

// WriteACLChanges prints one line for each ACL.
func WriteACLChanges(w io.Writer, l operations.ACLChanges) error {
	t := NewTableWriter(w, append([]string{"CHANGE"}, aclColumns...)...)
	for _, c := range l {
		t.Row(append([]any{c.Change}, aclCells(c.ACL)...)...)
	}
	return t.Flush()
}

// WriteACLExplanation prints the decision, and then the deciding ACL.
func WriteACLExplanation(w io.Writer, e *operations.ACLExplanation) error {
	t := NewTableWriter(w)
	t.Row("decision", e.Decision())
	t.Row("reason", e.Reason)
	t.Row("principal", e.Principal)
	t.Row("groups", cmp.Or(strings.Join(e.Groups, ", "), "-"))
	t.Row("host", e.Host)
	if err := t.Flush(); err != nil || e.ACL == nil {
		return err
	}
	if _, err := fmt.Fprintln(w); err != nil {
		return err
	}
	return WriteACLList(w, operations.ACLList{*e.ACL})
}
