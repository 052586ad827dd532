package compat

import (
	"context"
	"fmt"
	"html"
	"io"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// consoleSizes are a large cluster, with COMPAT_FULL, or a small one.
func consoleSizes() (topics, groups, visits, records int) {
	if full {
		return 10_000, 1000, 40, 1_000_000
	}
	return 150, 20, 2, 20_000
}

// pagesOfALargeCluster are those whose work grows with the cluster.
var pagesOfALargeCluster = []string{
	"/", "/topics", "/topics?filter=7", "/topics/topic-00001", "/topics/topic-00001/partitions", "/topics/topic-00001/configs", "/topics/topic-00001/groups", "/groups",
	"/group?name=group-0001", "/brokers", "/brokers/1", "/configs", "/access/users", "/access/quotas", "/transactions",
}

// Every page of a cluster of three nodes weighs less than 150 KB, and 20 users who have seen them all leave less than 40 MB in a node's heap. With
// COMPAT_FULL there are 10,000 topics with three partitions and 1,000 groups. Of
// other consoles, users report that a page of a large cluster fails after a fixed time (redpanda-data/console#2410).
func TestConsoleOnLargeCluster(t *testing.T) {
	notKafka(t)
	needTool(t, "chromium")
	_, _, visits, _ := consoleSizes()
	c := startLargeCluster(t)
	before := c.nodes[0].heap()
	for user := range 20 {
		client := &http.Client{Transport: &http.Transport{DialContext: (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, byte(2+user))}}).DialContext}}
		for _, path := range pagesOfALargeCluster {
			resp, err := client.Get("http://" + c.nodes[0].admin + path)
			if err != nil {
				t.Fatal(err)
			}
			_, _ = io.Copy(io.Discard, resp.Body)
			resp.Body.Close()
		}
		client.CloseIdleConnections()
	}
	left := c.nodes[0].heap() - before
	t.Logf("20 users leave %.1f MB in the heap", float64(left)/1e6)
	if left > 40e6 {
		t.Errorf("20 users leave %d bytes in the heap", left)
	}
	browser := startBrowser(t)
	for _, path := range pagesOfALargeCluster {
		var took []time.Duration
		size := 0
		for i := range visits {
			began := time.Now()
			size = max(size, len(c.nodes[i%clusterNodes].call("GET", path, "")))
			took = append(took, time.Since(began))
		}
		slices.Sort(took)
		p95, paint := took[len(took)*95/100], paintOf(t, browser, "http://"+c.nodes[0].admin+path)
		t.Logf("%-32s %4d KB, p50 %v", path, size/1000, middle(took))
		if size > 150_000 {
			t.Errorf("%s weighs %d bytes", path, size)
		}
		reportLatency(t, path+", p95", p95, 100*time.Millisecond)
		reportLatency(t, path+", first paint", paint, 400*time.Millisecond)
	}
	for _, path := range []string{"/topics", "/groups"} {
		typed := typingIn(t, browser, "http://"+c.nodes[0].admin+path)
		reportLatency(t, path+", filter after a keystroke", typed, 100*time.Millisecond)
	}
}

// typingIn returns how long it takes from a letter in a page's filter until the page has the new list: the median of seven.
func typingIn(t *testing.T, browser context.Context, address string) time.Duration {
	t.Helper()
	ctx, cancel := context.WithTimeout(browser, time.Minute)
	defer cancel()
	var times []float64
	err := chromedp.Do(ctx, chromedp.Navigate(address), evaluate(`(async () => {
		const [input, times] = [document.querySelector("[data-live]"), []];
		for (const text of ["0", "00", "001", "0012", "001", "1", "12"]) {
			const shown = new Promise((changed) => new MutationObserver(changed).observe(document.querySelector("main"), { childList: true }));
			const began = performance.now();
			input.value = text;
			input.dispatchEvent(new Event("input", { bubbles: true }));
			await shown;
			times.push(performance.now() - began);
			await new Promise((over) => setTimeout(over, 100));
		}
		return times;
	})()`, &times, chromedp.EvalAwaitPromise))
	if err != nil {
		t.Fatalf("%s: %v", address, err)
	}
	slices.Sort(times)
	return time.Duration(times[len(times)/2] * float64(time.Millisecond))
}

func startLargeCluster(t *testing.T) *cluster {
	topics, groups, _, _ := consoleSizes()
	c := startCluster(t, nil)
	var names []string
	for i := range topics {
		names = append(names, fmt.Sprintf("topic-%05d", i))
	}
	for some := range slices.Chunk(names, 500) {
		if created, err := c.admin.CreateTopics(t.Context(), 3, 3, nil, some...); err != nil || created.Error() != nil {
			t.Fatal(err, created.Error())
		}
	}
	for i := range groups {
		offsets := kadm.Offsets{}
		offsets.AddOffset(names[i%len(names)], 0, 0, -1)
		if err := c.admin.CommitAllOffsets(t.Context(), fmt.Sprintf("group-%04d", i), offsets); err != nil {
			t.Fatal(err)
		}
	}
	return c
}

var heapAlloc = regexp.MustCompile(`# HeapAlloc = (\d+)`)

// heap returns how many bytes the broker's heap has after a garbage collection.
func (b *broker) heap() int64 {
	b.t.Helper()
	found := heapAlloc.FindStringSubmatch(b.call("GET", "/debug/pprof/heap?gc=1&debug=1", ""))
	if found == nil {
		b.t.Fatal("the profile does not say how large the heap is")
	}
	n, _ := strconv.ParseInt(found[1], 10, 64)
	return n
}

// paintOf returns how long a browser takes from asking for a page until it shows something of it: the median of three times.
func paintOf(t *testing.T, browser context.Context, address string) time.Duration {
	t.Helper()
	ctx, cancel := context.WithTimeout(browser, time.Minute)
	defer cancel()
	var times []float64
	for range 3 {
		at := 0.0
		err := chromedp.Do(ctx, chromedp.Navigate(address), evaluate(`new Promise((found) => new PerformanceObserver((list) =>
			list.getEntriesByName("first-contentful-paint").forEach((e) => found(e.startTime))).observe({ type: "paint", buffered: true }))`, &at, chromedp.EvalAwaitPromise))
		if err != nil {
			t.Fatalf("%s: %v", address, err)
		}
		times = append(times, at)
	}
	slices.Sort(times)
	return time.Duration(times[1] * float64(time.Millisecond))
}

var nextPage = regexp.MustCompile(`<a href="([^"]*)" rel="next">`)

// Another console shows neither the topics nor this topic once 15,000 groups read it (tchiotludo/akhq#2452).
func TestConsoleShowsTopicWithManyGroups(t *testing.T) {
	parallel(t)
	notKafka(t)
	groups := 1100 // more than the console looks at for one page
	if full {
		groups = 15_000
	}
	b := startBroker(t)
	b.call("POST", "/v1/topics", `{"topic":"orders"}`)
	admin := kadm.NewClient(openClient(t, b))
	offsets := kadm.Offsets{}
	offsets.AddOffset("orders", 0, 0, -1)
	var committing sync.WaitGroup
	for first := range 20 {
		committing.Go(func() {
			for i := first; i < groups; i += 20 {
				if err := admin.CommitAllOffsets(t.Context(), fmt.Sprintf("group-%05d", i), offsets); err != nil {
					t.Error(err)
				}
			}
		})
	}
	committing.Wait()
	if page := b.call("GET", "/topics", ""); !strings.Contains(page, ">orders<") {
		t.Errorf("the topics are %s", page)
	}
	found, pages, slowest := map[string]bool{}, 0, time.Duration(0)
	for path := "/topics/orders/groups"; path != ""; pages++ {
		began := time.Now()
		page := b.call("GET", path, "")
		slowest = max(slowest, time.Since(began))
		for _, link := range linkOfPage.FindAllStringSubmatch(page, -1) {
			if name, ok := strings.CutPrefix(link[1], "/group?name="); ok {
				found[name] = true
			}
		}
		path = ""
		if next := nextPage.FindStringSubmatch(page); next != nil {
			path = html.UnescapeString(next[1])
		}
	}
	if t.Logf("%d groups on %d pages, the slowest took %v", len(found), pages, slowest.Round(time.Millisecond)); len(found) != groups {
		t.Errorf("the pages have %d of %d groups", len(found), groups)
	}
}

// A search without matches scans every record: with COMPAT_FULL, a million records of 1 KB.
func TestConsoleSearchWithoutMatches(t *testing.T) {
	notKafka(t)
	_, _, _, records := consoleSizes()
	b := startBroker(t)
	b.call("POST", "/v1/topics", `{"topic":"orders","partitions":3}`)
	client, err := kgo.NewClient(kgo.SeedBrokers(b.addr), kgo.DefaultProduceTopic("orders"), kgo.ProducerLinger(5*time.Millisecond), kgo.MaxBufferedRecords(100_000),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	value := []byte(strings.Repeat("0123456789abcdef", 64))
	for range records {
		client.Produce(t.Context(), &kgo.Record{Value: value}, func(_ *kgo.Record, err error) {
			if err != nil {
				t.Error(err)
			}
		})
	}
	if err := client.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	search := func() {
		began := time.Now()
		resp, err := http.Get(fmt.Sprintf("http://%s/topics/orders/stream?filter=absent", b.admin))
		if err != nil {
			t.Error(err)
			return
		}
		defer resp.Body.Close()
		events, err := io.ReadAll(resp.Body)
		took := time.Since(began)
		if err != nil || !strings.Contains(string(events), `matched 0"`) || !strings.Contains(string(events), `"runs":false`) {
			t.Errorf("%v: %s", err, events)
		}
		reportLatency(t, fmt.Sprintf("search of %d records", records), took, 10*time.Second)
	}
	if search(); !full {
		return
	}
	n := neighbour{t: t, addr: b.addr, lasts: 4 * time.Second, rounds: 5}
	ratio := n.compare(func(over <-chan struct{}) {
		for !t.Failed() {
			select {
			case <-over:
				return
			default:
				search()
			}
		}
	})
	reportSpeed(t, ratio <= 2, "a producer's p99 is %.2f times what it is alone (target 2)", ratio)
}
