package controller

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/security"
)

func (s *script) securityCommand(t *testing.T, d *datadriven.TestData) Command {
	switch d.Cmd {
	case "create-acls":
		c := CreateACLs{}
		for _, line := range lines(d.Input) {
			c.ACLs = append(c.ACLs, scriptACL(t, line))
			s.ids++
			c.IDs = append(c.IDs, [16]byte{s.ids})
		}
		if n := intArg(t, d, "repeat", 1); n > 1 {
			for i := range n {
				a := c.ACLs[0]
				a.Name = fmt.Sprint(a.Name, i)
				c.ACLs, c.IDs = append(c.ACLs, a), append(c.IDs, [16]byte{s.ids, 1, byte(i >> 8), byte(i)})
			}
		}
		return c
	case "delete-acls":
		c := DeleteACLs{}
		for _, line := range lines(d.Input) {
			c.Filters = append(c.Filters, scriptFilter(t, line))
		}
		return c
	case "alter-scram":
		return scriptScram(t, d)
	case "alter-quotas":
		return scriptQuotas(t, d)
	case "create-token":
		s.ids++
		owner := security.User(strArg(d, "owner"))
		return CreateToken{ID: [16]byte{s.ids}, Owner: owner, Requester: owner, Renewers: []security.Principal{security.User("renewer")},
			Lifetime: int64(intArg(t, d, "lifetime", 100)) * 1000, Renewal: int64(intArg(t, d, "renewal", 10)) * 1000}
	case "renew-token":
		return RenewToken{ID: strArg(d, "token"), By: security.User(strArg(d, "by")), Renewal: int64(intArg(t, d, "renewal", 10)) * 1000}
	case "expire-token":
		return ExpireToken{ID: strArg(d, "token"), By: security.User(strArg(d, "by")), After: int64(intArg(t, d, "after", 10)) * 1000}
	}
	return nil
}

// scriptACL reads "topic:name User:alice READ"; a name that ends in ~ is a prefix.
func scriptACL(t *testing.T, line string) security.ACL {
	w := words(line)
	kind, name, _ := strings.Cut(w.name, ":")
	a := security.ACL{Name: name, Pattern: kmsg.ACLResourcePatternTypeLiteral, Principal: "User:alice", Host: "*", Permission: kmsg.ACLPermissionTypeAllow}
	if prefix, ok := strings.CutSuffix(name, "~"); ok {
		a.Name, a.Pattern = prefix, kmsg.ACLResourcePatternTypePrefixed
	}
	var err error
	if a.Resource, err = kmsg.ParseACLResourceType(kind); err != nil && kind != "none" {
		t.Fatal(err)
	}
	for key, value := range w.args {
		switch key {
		case "by":
			a.Principal = value
		case "from":
			a.Host = value
		case "deny":
			a.Permission = kmsg.ACLPermissionTypeDeny
		default:
			if a.Operation, err = kmsg.ParseACLOperation(key); err != nil {
				t.Fatal(err)
			}
		}
	}
	return a
}

// scriptFilter reads "topic:name"; any means any type, a missing name any name.
func scriptFilter(t *testing.T, line string) security.Filter {
	w := words(line)
	kind, name, named := strings.Cut(w.name, ":")
	f := security.Filter{Pattern: kmsg.ACLResourcePatternTypeAny, Operation: kmsg.ACLOperationAny, Permission: kmsg.ACLPermissionTypeAny}
	if kind != "none" {
		var err error
		if f.Resource, err = kmsg.ParseACLResourceType(kind); err != nil {
			t.Fatal(err)
		}
	}
	if named {
		f.Name = &name
	}
	if by, ok := w.args["by"]; ok {
		f.Principal = &by
	}
	return f
}

// scriptScram reads "name mechanism=1 iterations=4096", or "name mechanism=1 remove".
func scriptScram(t *testing.T, d *datadriven.TestData) Command {
	c := AlterScramCredentials{}
	for _, line := range lines(d.Input) {
		w := words(line)
		user := ScramUser{w.name, security.ScramMechanism(w.number(t, "mechanism", 1))}
		if user.Name == "-" {
			user.Name = ""
		}
		if _, ok := w.args["remove"]; ok {
			c.Remove = append(c.Remove, user)
			continue
		}
		c.Set = append(c.Set, ScramSet{user, security.ScramCredential{Salt: []byte("salt"), StoredKey: config.NewSecret("s3cret"), ServerKey: config.NewSecret("s3cret"), Iterations: int32(w.number(t, "iterations", 4096))}})
	}
	return c
}

// scriptQuotas reads "user=a,client=* producer_byte_rate=5 x=": a quota without a value is removed.
func scriptQuotas(t *testing.T, d *datadriven.TestData) Command {
	c := AlterQuotas{ValidateOnly: d.HasArg("validate-only")}
	for _, line := range lines(d.Input) {
		f := strings.Fields(line)
		a := AlterQuota{}
		for _, part := range strings.Split(f[0], ",") {
			kind, name, _ := strings.Cut(part, "=")
			n := security.Named(strings.TrimSuffix(name, "*"))
			switch kind {
			case "user":
				a.Entity.User = n
			case "client":
				a.Entity.ClientID = n
			case "ip":
				a.Entity.IP = n
			}
		}
		for _, w := range f[1:] {
			key, text, _ := strings.Cut(w, "=")
			value, err := strconv.ParseFloat(text, 64)
			a.Changes = append(a.Changes, QuotaValue{key, value, err != nil})
		}
		c.Entities = append(c.Entities, a)
	}
	return c
}

func securityResult(v any) string {
	var out strings.Builder
	switch v := v.(type) {
	case []CreateACLResult:
		for i, a := range v {
			if i < 10 {
				fmt.Fprintln(&out, "=>", orElse(a.Err, "ok"))
			}
		}
	case []DeleteACLsResult:
		for _, a := range v {
			fmt.Fprintln(&out, "=>", orElse(a.Err, fmt.Sprint(len(a.Deleted), " deleted")))
			for _, acl := range a.Deleted {
				fmt.Fprintln(&out, "  ", &acl)
			}
		}
	case []AlterScramResult:
		for _, a := range v {
			fmt.Fprintf(&out, "=> %q: %s\n", a.Name, orElse(a.Err, "ok"))
		}
	case []AlterQuotasResult:
		for _, a := range v {
			fmt.Fprintf(&out, "=> %v: %s\n", a.Entity, orElse(a.Err, "ok"))
		}
	}
	return out.String()
}

// security prints that part of the image.
func (s *script) security() string {
	var out strings.Builder
	for a := range s.image.Rules().All() {
		fmt.Fprintln(&out, a)
	}
	for u, c := range s.image.ScramCredentials() {
		fmt.Fprintln(&out, u.Name, u.Mechanism, c.Iterations)
	}
	for t := range s.image.Tokens() {
		fmt.Fprintf(&out, "token %s of %v until %d\n", t.ID, t.Owner, (t.Expiry-s.now.UnixMilli())/1000)
	}
	for e, limits := range s.image.Quotas().All() {
		fmt.Fprintln(&out, e, limits)
	}
	return out.String()
}
