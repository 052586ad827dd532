package main

import (
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/embedded"
	"github.com/streambus/streambus/internal/testing/testwait"
)

func startEmbedded(t *testing.T, o embedded.Options) (c *embedded.Cluster, bootstrap string) {
	t.Helper()
	c, err := embedded.Start(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c, "-b=" + strings.Join(c.Addrs(), ",")
}

func awaitHealthy(t *testing.T, bootstrap string) {
	t.Helper()
	must(t, "", "cluster", "health", "--exit-when-healthy", "--interval=50ms", "--max-wait=2m", bootstrap)
}

// awaitFinding waits until the command fails with a finding that the API has too.
func awaitFinding(t *testing.T, c *embedded.Cluster, bootstrap, check string) {
	t.Helper()
	for deadline := time.Now().Add(2 * time.Minute); ; {
		code, out, stderr := call(t, "", "cluster", "health", bootstrap)
		if code == exitFailed && strings.Contains(out, check) && strings.Contains(getBody(t, c.AdminURL()+"/v1/health"), check) {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("no %s: exit code %d\n%s%s", check, code, out, stderr)
		}
	}
}

func getBody(t *testing.T, url string) string {
	t.Helper()
	resp, err := http.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(body)
}

func captureLog(t *testing.T) (*slog.Logger, func() []byte) {
	file, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = file.Close() })
	return slog.New(slog.NewTextHandler(file, nil)), func() []byte {
		text, err := os.ReadFile(file.Name())
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
}

func TestRollingRestartByRestartCheck(t *testing.T) {
	t.Parallel()
	logger, readLog := captureLog(t)
	c, b := startEmbedded(t, embedded.Options{
		Nodes: 3, Logger: logger, Config: map[string]string{"broker.session.timeout.ms": "60000"},
	})
	awaitHealthy(t, b)
	must(t, "", "topic", "create", "orders", "-p", "6", "-r", "3", "--config", "min.insync.replicas=2", b)
	producer, err := kgo.NewClient(kgo.SeedBrokers(c.Addrs()...), kgo.MetadataMinAge(50*time.Millisecond))
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()
	stop, failed := make(chan struct{}), make(chan error, 1)
	written := 0
	go func() {
		defer close(failed)
		for {
			if err := producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Key: []byte(strconv.Itoa(written)), Value: []byte("v")}).FirstErr(); err != nil {
				failed <- err
				return
			}
			written++
			select {
			case <-stop:
				return
			case <-time.After(2 * time.Millisecond):
			}
		}
	}()
	for id := 1; id <= 3; id++ {
		must(t, "", "cluster", "restart-check", strconv.Itoa(id), "--wait", "--interval=10ms", "--max-wait=2m", b)
		if err := c.Node(id).Restart(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	awaitHealthy(t, b)
	close(stop)
	if err := <-failed; err != nil {
		t.Fatal(err)
	}
	if got := strings.Count(must(t, "", "consume", "orders", "--offset", "earliest", "--until-end", b), "\n"); got != written {
		t.Errorf("read %d of %d records", got, written)
	}
	must(t, "", "topic", "alter", "orders", "--config", "retention.ms=5000", b)
	must(t, "", "topic", "delete", "orders", b)

	log := readLog()
	// The producer retries NOT_ENOUGH_REPLICAS, so only the ISRs show that no write was rejected.
	for _, line := range regexp.MustCompile(`.*(level=ERROR| isr=\[\d?\]).*`).FindAll(log, -1) {
		t.Errorf("%s", line)
	}
	for _, want := range []string{
		`msg=starting.* version=\w`, `"partition leader changed".* topic=orders.* reason="controlled shutdown"`, `"ISR shrank".* isr="\[\d \d\]"`, `"ISR expanded"`,
		`"topic created".* resource=orders.* principal=User:ANONYMOUS`, `"config changed".*retention.ms.*5000.* principal=`, `"topic deleted".* principal=`,
	} {
		if !regexp.MustCompile(want).Match(log) {
			t.Errorf("the log lacks %s", want)
		}
	}
}

func TestManyISRChangesAreSummarized(t *testing.T) {
	t.Parallel()
	logger, readLog := captureLog(t)
	c, b := startEmbedded(t, embedded.Options{Nodes: 3, Logger: logger, Topics: map[string]int{"orders": 40}})
	must(t, "", "cluster", "restart-check", "3", "--wait", "--interval=10ms", "--max-wait=2m", b)
	c.Node(3).Kill()
	summary := regexp.MustCompile(`"ISR shrank".* partitions=40 reason="broker fenced" broker=3`)
	for deadline := time.Now().Add(time.Minute); !summary.Match(readLog()); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("no summary in\n%s", readLog())
		}
	}
}

func TestHealthWithoutQuorum(t *testing.T) {
	t.Parallel()
	c, b := startEmbedded(t, embedded.Options{Nodes: 3, Admin: true})
	must(t, "", "cluster", "restart-check", "1", "--wait", "--interval=10ms", "--max-wait=2m", b)
	c.Node(2).Kill()
	c.Node(3).Kill()
	awaitFinding(t, c, b, "quorum_lost")
	testwait.Until(t, "/readyz reports the lost quorum", func() bool { return strings.Contains(getBody(t, c.AdminURL()+"/readyz"), "no active controller") })
	if code, _, stderr := call(t, "", "cluster", "health", "--exit-when-healthy", "--max-wait=100ms", b); code != exitFailed || !strings.Contains(stderr, "--max-wait") {
		t.Errorf("exit code %d: %s", code, stderr)
	}
	if err := c.Restart(t.Context()); err != nil {
		t.Fatal(err)
	}
	awaitHealthy(t, b)
}

func TestHealthOfStalledLink(t *testing.T) {
	t.Parallel()
	small := map[string]string{"offsets.topic.num.partitions": "1"}
	source, _ := startEmbedded(t, embedded.Options{Config: small, Topics: map[string]int{"orders": 1}})
	mirror, b := startEmbedded(t, embedded.Options{Config: small, Admin: true})
	must(t, "", "link", "create", "east", "--mode", "standby", "--from", source.Addrs()[0], b)
	awaitHealthy(t, b)
	if got := getBody(t, mirror.AdminURL()+"/v1/links"); !strings.Contains(got, `"name":"east","state":"following"`) {
		t.Errorf("/v1/links: %s", got)
	}
	source.Node(1).Kill()
	awaitFinding(t, mirror, b, "link_lagging")
	if err := source.Restart(t.Context()); err != nil {
		t.Fatal(err)
	}
	awaitHealthy(t, b)
}

func TestHealthUsageErrors(t *testing.T) {
	t.Parallel()
	for _, args := range []string{"health --ignore nonsense -w", "health -w --interval 0s", "health --max-wait 1s", "restart-check", "restart-check x --wait"} {
		if code, _, stderr := call(t, "", strings.Fields("cluster "+args)...); code != exitUsage {
			t.Errorf("%s: exit code %d: %s", args, code, stderr)
		}
	}
}

func TestVersionFlag(t *testing.T) {
	t.Parallel()
	if got, want := must(t, "", "--version"), must(t, "", "version"); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
