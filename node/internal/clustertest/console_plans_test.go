package clustertest

import (
	"bufio"
	"cmp"
	"fmt"
	"html"
	"math/rand/v2"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/testing/bubble"
)

// confirm previews a change, and confirms it.
func (u apiUser) confirm(path string, pairs ...string) (int, string) {
	u.t.Helper()
	status, preview := u.post(path, pairs...)
	u.expectPage(status, preview, 200, `name="ticket"`)
	return u.post(path, fieldsOf(preview)...)
}

var formControl = regexp.MustCompile(`(?s)<input type="(\w+)" name="(\w+)" value="([^"]*)"( checked)?|<textarea name="(\w+)"[^>]*>\n(.*?)</textarea>|<select name="(\w+)">.*?<option selected>(.*?)<`)

// submitted returns what a browser sends for the unedited forms of a page, with its changes to line breaks and invalid text.
func submitted(page string) (pairs []string) {
	for _, m := range formControl.FindAllStringSubmatch(strings.ToValidUTF8(page, "\ufffd"), -1) {
		lineBreak := "\r\n"
		if m[1] == "text" {
			lineBreak = ""
		}
		if m[1] != "checkbox" || m[4] != "" {
			pairs = append(pairs, m[2]+m[5]+m[7], strings.NewReplacer("\r\n", lineBreak, "\r", lineBreak, "\n", lineBreak).Replace(html.UnescapeString(m[3]+m[6]+m[8])))
		}
	}
	return pairs
}

func arbitraryBytes(random *rand.Rand) []byte {
	pieces := []string{"a", "null", " ", ":", "\n", "\r", "\r\n", "\t", "\x00", `\`, `\N`, `\x41`, `"`, "&amp;", "</textarea>", "é", "\ufffd", "\ufeff", "\u00a0", "\u2028", "\u0085"}
	if random.IntN(6) == 0 {
		return nil
	}
	b := []byte{}
	for range random.IntN(5) {
		if random.IntN(8) == 0 {
			b = append(b, byte(random.Uint32()))
		} else {
			b = append(b, pieces[random.IntN(len(pieces))]...)
		}
	}
	return b
}

func TestCopyReplayAndExportPreserveRecords(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		const seed, records, partitions = 1, 300, 4
		random := rand.New(rand.NewPCG(seed, 0))
		n, u := startAPI(t)
		for _, topic := range []string{"orders", "replayed", "imported"} {
			u.must("POST /v1/topics", fmt.Sprintf(`{"topic":%q,"partitions":%d}`, topic, partitions))
		}
		var originals []*kgo.Record
		for range records {
			r := &kgo.Record{Topic: "orders", Partition: random.Int32N(partitions), Key: arbitraryBytes(random), Value: arbitraryBytes(random)}
			for range random.IntN(3) {
				r.Headers = append(r.Headers, kgo.RecordHeader{Key: string(arbitraryBytes(random)), Value: arbitraryBytes(random)})
			}
			originals = append(originals, r)
		}
		if err := client(t, n, kgo.RecordPartitioner(kgo.ManualPartitioner())).ProduceSync(t.Context(), originals...).FirstErr(); err != nil {
			t.Fatal(err)
		}
		u.confirm("/topics/orders/replay", "into", "replayed")
		export := u.must("GET "+html.UnescapeString(exportLink.FindStringSubmatch(u.must("GET /topics/orders", ""))[1]), "")
		options := cli.NewProduceOptions("imported")
		options.Input = cli.InputJSON
		_, err := cli.Produce(t.Context(), operations.Target{Client: client(t, n, kgo.RecordPartitioner(kgo.ManualPartitioner()))}, options, strings.NewReader(export))
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range originals {
			status, page := u.post("/topics/orders", submitted(u.must(fmt.Sprintf("GET /topics/orders/records/%d/%d", r.Partition, r.Offset), ""))...)
			u.expectPage(status, page, 200)
		}
		describe := func(list []*kgo.Record) (lines []string) {
			for _, r := range slices.SortedStableFunc(slices.Values(list), func(a, b *kgo.Record) int { return cmp.Compare(a.Partition, b.Partition) }) {
				lines = append(lines, fmt.Sprintf("%d %#v %#v %#v", r.Partition, r.Key, r.Value, append([]kgo.RecordHeader{}, r.Headers...)))
			}
			return lines
		}
		for topic, copies := range map[string]int{"orders": 2, "replayed": 1, "imported": 1} {
			want := describe(slices.Repeat(originals, copies))
			if got := strings.Count(u.must("GET /v1/topics/"+topic+"/records", ""), "\n"); got != len(want) {
				t.Fatalf("%s has %d records, want %d", topic, got, len(want))
			}
			consumer := client(t, n, kgo.ConsumeTopics(topic))
			var stored []*kgo.Record
			for len(stored) < len(want) {
				stored = append(stored, consumer.PollFetches(t.Context()).Records()...)
			}
			for i, got := range describe(stored) {
				if got != want[i] {
					t.Fatalf("seed %d, topic %s:\ngot  %s\nwant %s", seed, topic, got, want[i])
				}
			}
		}
	})
}

func TestConsoleResetsToPreviewedOffsetsAndRestores(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t)
		fill(u)
		u.must("POST /v1/topics/orders/records?partition=0", "previewed")
		_, preview := u.post("/group:reset", "name", "billing", "all", "true", "to", "latest")
		u.must("POST /v1/topics/orders/records?partition=0", "later")
		status, result := u.post("/group:reset", fieldsOf(preview)...)
		u.expectPage(status, result, 200, "Previous offset", "skip 1")
		u.expect("GET /v1/groups/billing", "", 200, `"totalLag":1`)
		u.confirm("/group:reset", submitted(result)...)
		status, result = u.post("/group:reset", fieldsOf(preview)...) // the offsets are those of the preview again
		u.expectPage(status, result, 200, "Already applied", "/group/reset?")
		u.expect("GET /v1/groups/billing", "", 200, `"totalLag":2`)
		for _, c := range [][3]string{
			{"time", "946641600000", "1999-12-31 12:00:00 UTC"}, {"shift", "9223372036854775807", "skip 2"},
			{"time", "1999-12-31T12:00", "1999-12-31 12:00:00 UTC"}, {"age", "7d", "(7 days ago)"}, {"age", "7", "no unit"}, {"offset", "-1", "not a valid offset"},
		} {
			if _, page := u.post("/group:reset", "name", "billing", "all", "true", "to", c[0], c[0], c[1]); !strings.Contains(page, c[2]) {
				t.Errorf("%q: %s", c, page)
			}
		}
	})
}

func TestConsolePreviewsConsequences(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t)
		fill(u)
		time.Sleep(time.Second)
		for config, want := range map[string]string{
			"retention.ms=7": "up to 2 of 2 now", "retention.ms=8": "8 ms", "retention.ms=3600000": "up to 0 of 2 now", "retention.ms=-1": "",
			"retention.bytes=1": "local bytes now", "cleanup.policy=compact": "without a key", "retention.ms=2 hours": "7200000", "segment.ms=60000": "",
		} {
			key, value, _ := strings.Cut(config, "=")
			_, page := u.post("/configs", "kind", "topic", "name", "orders", "key", key, "value", value)
			if !strings.Contains(page, want) || strings.Contains(page, "Affects existing records") != (want != "") {
				t.Errorf("%s: want %q in %s", config, want, page)
			}
		}
		u.must("POST /v1/topics", `{"topic":"_schemas","configs":{"cleanup.policy":"compact","retention.ms":"7"}}`)
		u.expect("PATCH /v1/topics/_schemas", `{"deleteConfigs":["cleanup.policy"],"dryRun":true}`, 200, "Records older than")
		for _, topic := range []string{"__consumer_offsets", "_schemas"} {
			for _, path := range []string{"/topics:delete", "/configs", "/topics/" + topic, "/topics/" + topic + "/delete", "/topics/" + topic + "/partitions"} {
				status, page := u.post(path, "topic", topic, "kind", "topic", "name", topic, "key", "max.message.bytes", "value", "1", "before", "end", "partition", "all", "count", "99")
				if status < 400 || !strings.Contains(page, "the internal topic "+topic) {
					t.Errorf("%s of %s: %d %s", path, topic, status, page)
				}
			}
			u.expect("GET /topics/orders/replay?into="+topic, "", 200, "Skipped: internal topic")
		}
		u.must("POST /v1/topics", `{"topic":"single"}`)
		u.expect("GET /topics/orders/replay?into=single", "", 200, "chosen by key")
		u.expect("GET /topics/orders/replay?into=single&partitioning=keep", "", 200, "has no partition 1")
	})
}

func TestConsoleResumesInterruptedReplay(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		const path, records = "/topics/dead/replay", 3000
		_, u := startAPI(t)
		_, restarted := startAPI(t) // has the records, but not the ledger
		var lines strings.Builder
		for i := range records {
			fmt.Fprintf(&lines, `{"value":"v%d"}`+"\n", i)
		}
		for _, user := range []apiUser{u, restarted} {
			user.must("POST /v1/records?topic=dead", lines.String())
			user.must("POST /v1/topics", `{"topic":"orders"}`)
		}
		u.must("PATCH /v1/quotas", `{"defaultClientId":true,"set":{"producer_byte_rate":500}}`) // so that each batch takes time
		ticket := fieldsOf(u.must("GET "+path+"?into=orders", ""))
		u.header = http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}
		resp := u.open("POST "+path, strings.NewReader(strings.Join(ticket, "=")))
		page := bufio.NewScanner(resp.Body)
		for page.Scan() && !strings.Contains(page.Text(), `value="0:500-3000"`) {
		}
		resp.Body.Close()
		time.Sleep(20 * time.Second)
		u.must("PATCH /v1/quotas", `{"defaultClientId":true,"remove":["producer_byte_rate"]}`)

		status, result := u.post(path, append(ticket, "at", "0:500-3000")...)
		u.expectPage(status, result, 200, "Done: 3,000 records produced")
		values := regexp.MustCompile(`"v\d+"`)
		if got := values.FindAllString(u.must("GET /v1/topics/orders/records", ""), -1); !slices.Equal(got, values.FindAllString(lines.String(), -1)) {
			t.Errorf("the %d replayed records differ from the %d originals", len(got), records)
		}

		status, offer := restarted.post(path, append(ticket, "at", "0:500-3000")...)
		u.expectPage(status, offer, 409, "possibly by an earlier confirmation", "Replay 2,500 records")
		status, result = restarted.post(path, fieldsOf(offer)...)
		u.expectPage(status, result, 200, "Done: 2,500 records produced")
	})
}

func TestConsoleDoesNotApplyUnknownOrReplacedPlans(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t)
		_, restarted := startAPI(t)
		_, preview := u.post("/access/quotas", "user", "alice", "quota", "producer_byte_rate", "value", "5000")
		status, page := restarted.post("/access/quotas", fieldsOf(preview)...)
		u.expectPage(status, page, 409, "its node has stopped", `name="ticket"`)

		u.must("PATCH /v1/quotas", `{"user":"alice","set":{"producer_byte_rate":7000}}`)
		status, page = u.post("/access/quotas", fieldsOf(preview)...)
		u.expectPage(status, page, 409, "the current value")
		u.must("PATCH /v1/quotas", `{"user":"alice","remove":["producer_byte_rate"]}`)
		status, page = u.post("/access/quotas", fieldsOf(preview)...)
		u.expectPage(status, page, 409, "was submitted before")
	})
}

func TestConsoleDoesNotRestoreOffsetsOfRecreatedTopic(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t)
		fill(u)
		_, result := u.confirm("/group:reset", "name", "billing", "all", "true", "to", "current")
		u.must("DELETE /v1/topics/orders", "")
		u.must("POST /v1/topics", `{"topic":"orders","partitions":2}`)
		status, page := u.post("/group:reset", submitted(result)...)
		u.expectPage(status, page, 400, "was recreated")
	})
}

func TestConsoleUndoNamesWhatHasChangedSinceTheReset(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t)
		fill(u)
		u.must("POST /v1/topics", `{"topic":"deleted"}`)
		u.must("POST /v1/topics", `{"topic":"recreated"}`)
		_, result := u.confirm("/group:reset", "name", "billing", "other", "orders deleted recreated", "to", "earliest")
		previewsUndo := func(texts ...string) string {
			t.Helper()
			status, page := u.post("/group:reset", submitted(result)...)
			u.expectPage(status, page, 200, texts...)
			return page
		}
		if page := previewsUndo("Reset 4 offsets"); strings.Contains(page, "has moved") || strings.Contains(page, "omits") || strings.Contains(page, "does not exist") {
			t.Errorf("false alarm: %s", page)
		}

		u.must("POST /v1/topics/orders/records?partition=1", "later")
		u.must("POST /v1/groups/billing/offsets:reset", `{"topics":["orders:1"],"to":"latest"}`)
		u.must("DELETE /v1/topics/deleted", "")
		u.must("DELETE /v1/topics/recreated", "")
		u.must("POST /v1/topics", `{"topic":"recreated"}`)
		status, page := u.post("/group:reset", fieldsOf(previewsUndo("discards its position in orders:1.", "describe: deleted, recreated."))...)
		u.expectPage(status, page, 200, "2 offsets reset")
		u.expect("GET /v1/groups/billing", "", 200, `"totalLag":1`)

		u.must("DELETE /v1/groups/billing", "")
		previewsUndo("does not exist, so this reset creates it")
	})
}

func TestConsoleWarnsAboutFirstAndLastACL(t *testing.T) {
	t.Parallel()
	for _, open := range []bool{true, false} {
		bubble.Test(t, func(t *testing.T) {
			_, u := startAPI(t, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:admin",
				fmt.Sprint("allow.everyone.if.no.acl.found=", open), "cluster.scram.users=SCRAM-SHA-512=[name=admin,password=admin-secret]")
			u.user = "admin"
			u.password = "admin-secret"
			for _, c := range []struct {
				path, principal, pattern string
				sole                     bool
			}{
				{"/access", "User:a", "literal", true}, {"/access", "User:b", "literal", false}, {"/access", "User:a", "prefixed", true},
				{"/access/remove", "User:a", "prefixed", true}, {"/access/remove", "User:a", "literal", false}, {"/access/remove", "User:b", "literal", true},
			} {
				_, page := u.post(c.path, "principal", c.principal, "permission", "ALLOW", "operation", "READ", "resource", "topic", "name", "orders", "pattern", c.pattern, "host", "*")
				if strings.Contains(page, "allow.everyone") != (open && c.sole) || strings.Contains(page, "could not be read") {
					t.Errorf("%v, %+v: %s", open, c, page)
				}
				status, page := u.post(c.path, fieldsOf(page)...)
				u.expectPage(status, page, 200)
			}
		})
	}
}

func TestConsoleReportsIncompleteReplayCount(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t)
		u.must("POST /v1/topics", `{"topic":"dead","configs":{"compression.type":"uncompressed"}}`)
		for range 40 {
			u.must("POST /v1/topics/dead/records", strings.Repeat("x", 500_000))
		}
		u.must("POST /v1/topics/dead/records", "needle")
		u.must("PATCH /v1/quotas", `{"defaultClientId":true,"set":{"consumer_byte_rate":100000}}`)
		status, page := u.call("GET /topics/dead/replay?filter=needle&into=dead", "")
		u.expectPage(status, page, 200, "Count incomplete", "Continue counting", `name="at"`)
	})
}

func TestConsolePreviewsCountHiddenRecords(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		n, u := startAPI(t)
		fill(u)
		u.must("POST /v1/topics", `{"topic":"delayed","configs":{"delivery.delay.ms":"60000"}}`)
		u.must("POST /v1/topics/delayed/records", "waiting")
		u.expect("GET /topics/delayed", "", 200, "omit 1 waiting record")
		u.expect("GET /topics/delayed/replay", "", 200, "omit 1 waiting record")
		status, page := u.post("/configs", "kind", "broker", "default", "true", "key", "log.retention.ms", "value", "1h")
		u.expectPage(status, page, 200, "Affected topics: delayed.", "up to 0 of 1 now")

		producer := client(t, n, kgo.TransactionalID("job"))
		err := cmp.Or(producer.BeginTransaction(), producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr())
		if err != nil {
			t.Fatal(err)
		}
		u.expect("GET /topics/orders/replay", "", 200, "hold back 1 offset")
	})
}

func TestConsolePreviewsTheValueAfterAReset(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t, "log.retention.hours=5", "message.max.bytes=777777")
		u.must("POST /v1/topics", `{"topic":"orders","configs":{"retention.ms":"1000","max.message.bytes":"1000"}}`)
		u.must("PATCH /v1/configs/broker", `{"set":{"message.max.bytes":"888888","log.roll.ms":"99999"}}`)
		u.must("PATCH /v1/configs/broker/1", `{"set":{"message.max.bytes":"999999"}}`)
		u.must("PATCH /v1/configs/group/workers", `{"set":{"share.auto.offset.reset":"earliest"}}`)
		for _, c := range []struct{ kind, name, key, want string }{
			{"topic", "orders", "retention.ms", "log.retention.hours=5"},
			{"topic", "orders", "max.message.bytes", "999999"},
			{"topic", "orders", "segment.ms", "99999"},
			{"broker", "1", "message.max.bytes", "888888"},
			{"broker", "", "message.max.bytes", "777777"},
			{"broker", "", "log.roll.ms", "log.roll.hours=168"},
			{"group", "workers", "share.auto.offset.reset", "latest"},
		} {
			_, page := u.post("/configs", "kind", c.kind, "name", c.name, "default", "true", "key", c.key, "unset", "true")
			newValue, _, _ := strings.Cut(page[strings.LastIndex(page, "<td")+1:], "</td>")
			if !strings.Contains(newValue, c.want) {
				t.Errorf("%v: %s", c, newValue)
			}
		}
	})
}
