package compat

import (
	"html"
	"io"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// maxPages ends a walk through the console that finds new links on each page.
const maxPages = 1000

var (
	linkOfPage = regexp.MustCompile(`<a[^>]* href="([^"]*)"`)
	formOfPage = regexp.MustCompile(`<form action="([^"]*)"( method="post")?`)
)

// walkConsole follows all links from the overview as a user, and returns the pages by their addresses.
func walkConsole(t *testing.T, b *broker, user string) map[string]string {
	t.Helper()
	pages, next := map[string]string{}, []string{"/", "/topics?internal=true"}
	for len(next) > 0 {
		address := next[0]
		next = next[1:]
		if _, seen := pages[address]; seen || address == "/metrics" { // which is no page
			continue
		}
		if len(pages) == maxPages {
			t.Fatalf("%s finds more than %d pages, the last is %s", user, maxPages, address)
		}
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+b.admin+address, http.NoBody)
		if err != nil {
			t.Fatal(err)
		}
		req.SetBasicAuth(user, "p")
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		page, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		if err != nil || resp.StatusCode == http.StatusUnauthorized || resp.StatusCode >= http.StatusInternalServerError {
			t.Fatalf("%s of %s: %s %s %v", address, user, resp.Status, page, err)
		}
		pages[address] = string(page)
		for _, link := range linkOfPage.FindAllStringSubmatch(string(page), -1) {
			if strings.HasPrefix(link[1], "/") {
				next = append(next, html.UnescapeString(link[1]))
			}
		}
	}
	return pages
}

// changes returns where those forms lead that change something. The first one of a replay only asks for a plan.
func changes(pages map[string]string) []string {
	found := map[string]bool{}
	for _, page := range pages {
		for _, form := range formOfPage.FindAllStringSubmatch(page, -1) {
			if form[1] != "/logout" && (form[2] != "" || strings.HasSuffix(form[1], "/replay")) {
				found[form[1]] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(found))
}

// startWithRights starts a broker on which there is something on each page of the console. All but the topic orders is called unseen.
func startWithRights(t *testing.T, rights map[string][]string) *broker {
	notKafka(t)
	users := slices.Collect(maps.Keys(rights))
	b, _ := startWithUsers(t, append(users, "admin"), "super.users=User:ANONYMOUS;User:admin", "transaction.partition.verification.enable=false")
	createTopic(t, b, "orders", 1)
	createTopic(t, b, "unseen-topic", 1)
	client := openClient(t, b)
	for _, topic := range []string{"orders", "unseen-topic"} {
		if err := client.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Value: []byte("in " + topic)}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	admin := kadm.NewClient(client)
	offsets := kadm.Offsets{}
	offsets.AddOffset("orders", 0, 1, -1)
	offsets.AddOffset("unseen-topic", 0, 1, -1)
	if err := admin.CommitAllOffsets(t.Context(), "unseen-group", offsets); err != nil {
		t.Fatal(err)
	}
	if _, err := admin.AlterUserSCRAMs(t.Context(), nil, []kadm.UpsertSCRAM{{User: "unseen-user", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "p"}}); err != nil {
		t.Fatal(err)
	}
	leaveOpen(t, b, "unseen-id", "unseen-topic")
	hang(t, b, "unseen-topic", time.Hour)

	create := kmsg.NewPtrCreateACLsRequest()
	create.Version = 3
	for user, list := range rights {
		for _, right := range list {
			resource, operation, _ := strings.Cut(right, " ")
			create.Creations = append(create.Creations, aclOf(resource+" User:"+user+" * "+operation+" allow"))
		}
	}
	w := openWire(t, b.addr)
	w.must(t, create)
	awaitACLs(t, w, len(create.Creations))
	return b
}

// No console link reveals other topics to a user who may read only one.
func TestConsoleHidesUnauthorizedResources(t *testing.T) {
	parallel(t)
	b := startWithRights(t, map[string][]string{"alice": {"topic:orders read"}})
	pages := walkConsole(t, b, "alice")
	for address, page := range pages {
		for _, name := range []string{"unseen", "__consumer_offsets", "__transaction_state"} {
			if strings.Contains(address+page, name) {
				t.Errorf("%s tells of %s: %s", address, name, page)
			}
		}
	}
	for address, text := range map[string]string{"/topics": ">orders<", "/topics/orders": "in orders", "/topics/orders/records/0/0": "in orders"} {
		if !strings.Contains(pages[address], text) {
			t.Errorf("%s does not show %q: %s", address, text, pages[address])
		}
	}
	if found := changes(pages); len(found) > 0 {
		t.Errorf("alice is offered %q", found)
	}
	if all := walkConsole(t, b, "admin"); !strings.Contains(all["/topics"], "unseen-topic") || !strings.Contains(all["/groups"], "unseen-group") {
		t.Error("the administrator does not see the others either")
	}
}

// The console shows no form whose request the brokers would reject.
func TestConsoleHidesUnauthorizedActions(t *testing.T) {
	parallel(t)
	looks := []string{"topic:* read", "topic:* describe_configs", "group:* describe", "group:* describe_configs", "transactional_id:* describe", "cluster:kafka-cluster describe", "cluster:kafka-cluster describe_configs"}
	b := startWithRights(t, map[string][]string{
		"viewer": looks,
		"reader": append([]string{"group:* read"}, looks...), // by which offsets are committed
		"writer": append([]string{"topic:orders write"}, looks...),
	})
	for user, want := range map[string][]string{
		"viewer": nil,
		"reader": {"/group:reset"},
		"writer": {"/topics/__consumer_offsets/replay", "/topics/__transaction_state/replay", "/topics/orders", "/topics/orders/replay", "/topics/unseen-topic/replay"},
		"admin": {
			"/access", "/access/quotas", "/access/remove", "/access/users", "/access/users/remove", "/brokers/1/drain", "/configs", "/diagnostics/bundle", "/diagnostics/log", "/group:delete", "/group:delete-offsets", "/group:reset",
			"/topics", "/topics/__consumer_offsets/replay", "/topics/__transaction_state/replay",
			"/topics/orders", "/topics/orders/delete", "/topics/orders/partitions", "/topics/orders/replay",
			"/topics/unseen-topic", "/topics/unseen-topic/delete", "/topics/unseen-topic/partitions", "/topics/unseen-topic/replay",
			"/topics:delete", "/transactions/abort", "/transactions/hanging/abort",
		},
	} {
		if found := changes(walkConsole(t, b, user)); !slices.Equal(found, want) {
			t.Errorf("%s is offered\n%q, want\n%q", user, found, want)
		}
	}
}
