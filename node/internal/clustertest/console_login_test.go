package clustertest

import (
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"strings"
	"testing"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/security"
)

// browser keeps cookies and follows links as a browser does.
type browser struct {
	t *testing.T
	*http.Client
}

func newBrowser(t *testing.T) browser {
	jar, err := cookiejar.New(nil)
	if err != nil {
		t.Fatal(err)
	}
	return browser{t, &http.Client{Jar: jar, Transport: bubble.Transport(t)}}
}

// visit loads a page, or sends a form if there are fields. It returns the address where that has led, and the page.
func (b browser) visit(address string, pairs ...string) (at, page string) {
	b.t.Helper()
	method, form := http.MethodGet, url.Values{}
	for i := 0; i < len(pairs); i += 2 {
		method = http.MethodPost
		form.Add(pairs[i], pairs[i+1])
	}
	req, err := http.NewRequestWithContext(b.t.Context(), method, address, strings.NewReader(form.Encode()))
	if err != nil {
		b.t.Fatal(err)
	}
	req.Header.Set("Accept", "text/html")
	if method == http.MethodPost {
		req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	resp, err := b.Do(req)
	if err != nil {
		b.t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		b.t.Fatal(err)
	}
	return resp.Request.URL.RequestURI(), string(text)
}

// Other consoles need a licence for authentication (redpanda-data/console#1307, #1515). This one uses Kafka's users.
func TestConsoleSessionIsValidOnAllNodesUntilPasswordChanges(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes, _, _ := startThree(t, withSecret, "admin.listener=127.0.0.1:0", "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
			"super.users=User:admin", "cluster.scram.users=SCRAM-SHA-512=[name=admin,password=admin-secret]")
		await(t, "three brokers", nodes[1:], func(img *controller.Image) bool {
			return nodes[1].countActiveBrokers() == 3 && img.ScramCredential("admin", security.ScramSHA512) != nil
		})
		b, one, two := newBrowser(t), "http://"+nodes[1].AdminAddr(), "http://"+nodes[2].AdminAddr()
		at, page := b.visit(one + "/topics?filter=x")
		if at != "/login?to=%2Ftopics%3Ffilter%3Dx" || strings.Contains(page, `href="/brokers"`) {
			t.Fatalf("%s: %s", at, page)
		}
		if at, page = b.visit(one+"/login", "to", "/topics?filter=x", "user", "admin", "password", "wrong"); at != "/login" || !strings.Contains(page, "wrong user or password") {
			t.Errorf("%s: %s", at, page)
		}
		if at, page = b.visit(one+"/login", "to", "/topics?filter=x", "user", "admin", "password", "admin-secret"); at != "/topics?filter=x" || !strings.Contains(page, "Log out") {
			t.Fatalf("%s: %s", at, page)
		}
		if at, page = b.visit(two + "/topics"); at != "/topics" || !strings.Contains(page, "admin") {
			t.Errorf("the other node asks again: %s", at)
		}
		for _, elsewhere := range []string{"https://evil.example/", "//evil.example", `/\evil.example`, "javascript:alert(1)"} {
			if at, _ = b.visit(one+"/login", "to", elsewhere, "user", "admin", "password", "admin-secret"); at != "/" {
				t.Errorf("the login leads from %s to %s", elsewhere, at)
			}
		}
		old := nodes[2].Quorum().Image().ScramCredential("admin", security.ScramSHA512).StoredKey.Reveal()
		b.visit(one+"/access/users", "user", "admin", "password", "another-secret", "replace", "true")
		await(t, "another password", nodes[1:], func(img *controller.Image) bool {
			c := img.ScramCredential("admin", security.ScramSHA512)
			return c != nil && c.StoredKey.Reveal() != old
		})
		if at, _ = b.visit(two + "/topics"); !strings.HasPrefix(at, "/login") {
			t.Error("the session is good after the password has changed")
		}
		if at, _ = b.visit(two+"/login", "to", "/groups", "user", "admin", "password", "another-secret"); at != "/groups" {
			t.Errorf("the new password leads to %s", at)
		}
		b.visit(two+"/logout", "x", "")
		if at, _ = b.visit(two + "/topics"); !strings.HasPrefix(at, "/login") {
			t.Error("still logged in after the log-out")
		}
		for i := range 11 {
			_, page = b.visit(two+"/login", "user", "admin", "password", fmt.Sprint(i))
		}
		if !strings.Contains(page, "wait for") {
			t.Errorf("after ten wrong passwords: %s", page)
		}
	})
}
