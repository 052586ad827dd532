package ui

import (
	"context"
	"errors"
	"html"
	"net/http/httptest"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/streambus/streambus/admin/internal/plans"
	"github.com/streambus/streambus/admin/operations"
)

// compat-tests/console_plans_test.go tries each of these routes in a browser.
func TestEveryChangeHasAPlanner(t *testing.T) {
	source, err := os.ReadFile("views.go")
	if err != nil {
		t.Fatal(err)
	}
	for route := range views {
		changes := !strings.HasPrefix(route, "GET ") && !slices.Contains([]string{"POST /login", "POST /logout", "POST /diagnostics/bundle"}, route)
		if changes && !regexp.MustCompile(regexp.QuoteMeta(route)+`": +change\(`).Match(source) {
			t.Errorf("%s does not use change", route)
		}
	}
}

func TestDenyOverridesOverlappingACLs(t *testing.T) {
	parse := func(permission, text string) operations.ACL {
		f := strings.Fields(text)
		return operations.ACL{Permission: permission, ResourceType: "TOPIC", PatternType: f[0], ResourceName: f[1], Principal: f[2], Host: f[3], Operation: f[4]}
	}
	allow := parse("ALLOW", "PREFIXED ord User:a 10.0.0.0/8 READ")
	for deny, want := range map[string]bool{
		"LITERAL * User:* * ALL": true, "LITERAL orders User:a 10.1.1.1 READ": true, "PREFIXED o Group:g * DESCRIBE": true,
		"LITERAL o User:a * READ": false, "LITERAL * User:b * ALL": false, "LITERAL * User:a 11.0.0.1 ALL": false, "LITERAL * User:a * WRITE": false,
	} {
		if overrides(parse("DENY", deny), allow) != want {
			t.Errorf("%s: want %v", deny, want)
		}
	}
}

func TestCanceledConfirmationLeavesPlanOpen(t *testing.T) {
	c := &console{Options{Plans: plans.New(1, nil)}}
	encoded := ticket{ID: c.Plans.Issue(""), Depends: dependencies{}.on("a lookup", true)}.encode()
	applied := 0
	prepare := func(v *visit) (*plan, error) {
		return &plan{button: "Apply", depends: dependencies{}.on("a lookup", v.r.Context().Err() == nil), apply: func(context.Context) error {
			applied++
			return nil
		}}, nil
	}
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	for _, ctx := range []context.Context{canceled, t.Context(), t.Context()} {
		v := &visit{console: c, r: httptest.NewRequestWithContext(ctx, "POST", "/configs", nil)}
		v.r.PostForm = url.Values{ticketField: {encoded}}
		err := v.confirm(prepare)
		if err != nil {
			t.Fatal(err)
		}
	}
	if applied != 1 {
		t.Errorf("the plan was applied %d times", applied)
	}
}

func TestHiddenFieldsSurviveABrowser(t *testing.T) {
	browser := strings.NewReplacer("\r\n", "\r\n", "\r", "\r\n", "\n", "\r\n", "\xff", "\ufffd")
	input := regexp.MustCompile(`name="([^"]*)" value="([^"]*)"`)
	for _, value := range []string{"a%0A+b", "a\nb=c&d", "a\r", "a\x00", "a\xff"} {
		var page strings.Builder
		if err := pageTemplate.ExecuteTemplate(&page, "fields", &form{Fields: hidden("subject", value)}); err != nil {
			t.Fatal(err)
		}
		rendered := input.FindStringSubmatch(page.String())
		submitted := url.Values{rendered[1]: {browser.Replace(html.UnescapeString(rendered[2]))}}.Encode()
		get := httptest.NewRequest("GET", "/?"+submitted, nil)
		post := httptest.NewRequest("POST", "/", strings.NewReader(submitted))
		post.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		err := errors.Join(parseForm(get), parseForm(post))
		if err != nil || get.Form.Get("subject") != value || post.Form.Get("subject") != value || post.PostForm.Get("subject") != value {
			t.Errorf("%q became %q and %q, %v", value, get.Form, post.Form, err)
		}
	}
}
