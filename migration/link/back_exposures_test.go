package link

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/security"
)

func TestExposures(t *testing.T) {
	// Each ACL is PERMISSION USER HOST OPERATION NAME. A name that ends with - is a prefix.
	parse := func(text string) (acls []security.ACL) {
		for line := range strings.SplitSeq(text, ",") {
			if f := strings.Fields(line); len(f) > 0 {
				a := security.ACL{Resource: kmsg.ACLResourceTypeTopic, Name: f[4], Pattern: kmsg.ACLResourcePatternTypeLiteral, Principal: "User:" + f[1], Host: f[2]}
				a.Permission, _ = kmsg.ParseACLPermissionType(f[0])
				a.Operation, _ = kmsg.ParseACLOperation(f[3])
				if strings.HasSuffix(a.Name, "-") {
					a.Pattern = kmsg.ACLResourcePatternTypePrefixed
				}
				acls = append(acls, a)
			}
		}
		return acls
	}
	for _, test := range []struct {
		here, there     string
		allowsByDefault bool
		want            int
	}{
		{here: "allow a * read hr-pay", there: ""},
		{here: "", there: "allow a * read hr-", want: 1},
		{here: "", there: "allow a * all *", want: 1},
		{here: "", there: "allow a * write *, allow a * read other, allow link * read *, allow root * read *"},
		{here: "allow * * read hr-", there: "allow a * read hr-pay"},
		{here: "allow a 10.0.0.0/24 read hr-pay", there: "allow a 10.0.0.0/8 read hr-pay", want: 1},
		{here: "", there: "allow a * read hr-pay, deny a * all *"},
		{here: "allow * * read *, deny a * read hr-", there: "allow * * read *", want: 1},
		{here: "allow a * read *, deny * 10.0.0.1 read hr-", there: "allow a * read *", want: 1},
		{here: "allow b * read *, deny a * read hr-", there: "allow b * read *"},
		{here: "allow a * read *, deny a * read hr-pay", there: "allow a * read *, deny a * read hr-"},
		{here: "allow link * read *, deny * * read hr-", there: "allow link * read *"},
		{here: "allow a * write hr-pay", there: "", allowsByDefault: true, want: 1},
		{here: "", there: "allow a * read hr-pay", allowsByDefault: true},
	} {
		a := &access{
			acls: parse(test.there), linkUser: "User:link", superUsers: map[string]bool{"User:root": true},
			allowsByDefault: test.allowsByDefault, enforcedHere: true, enforcedThere: true,
		}
		a.compareACLs(parse(test.here), nil)
		if got := len(a.exposures("hr-pay")); got != test.want {
			t.Errorf("%+v: %d changes", test, got)
		}
	}
}
