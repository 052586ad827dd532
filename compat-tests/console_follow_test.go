package compat

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	cdpnetwork "github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/systeminfo"
	"github.com/chromedp/chromedp"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	followedRate  = 5000 // records a second
	maxPageMemory = 300 << 20
)

// writeSteadily writes numbered records to a topic until ctx ends. It returns how many there were.
func writeSteadily(ctx context.Context, t *testing.T, b *broker, topic string) int {
	client, err := kgo.NewClient(kgo.SeedBrokers(b.addr), kgo.DefaultProduceTopic(topic), kgo.ProducerLinger(5*time.Millisecond))
	if err != nil {
		t.Error(err)
		return 0
	}
	defer client.Close()
	written, began := 0, time.Now()
	for ctx.Err() == nil {
		for due := int(time.Since(began).Seconds() * followedRate); written < due; written++ {
			value := fmt.Sprintf(`{"id":%d,"customer":"customer-%d","note":"%s"}`, written, written%1000, strings.Repeat("x", 60))
			client.Produce(t.Context(), kgo.StringRecord(value), func(_ *kgo.Record, err error) {
				if err != nil {
					t.Error(err)
				}
			})
		}
		time.Sleep(10 * time.Millisecond)
	}
	if err := client.Flush(t.Context()); err != nil {
		t.Error(err)
	}
	return written
}

// pageMemory returns how much memory the processes of the browser's pages have for themselves.
func pageMemory(ctx context.Context) (bytes int, err error) {
	found, err := chromedp.CallBrowser(ctx, systeminfo.GetProcessInfo, cdp.Empty{})
	if err != nil {
		return 0, err
	}
	for _, p := range found.ProcessInfo {
		if p.Type != "renderer" {
			continue
		}
		rollup, err := os.ReadFile(fmt.Sprintf("/proc/%d/smaps_rollup", p.ID))
		if err != nil {
			return 0, err
		}
		for line := range strings.Lines(string(rollup)) {
			if words := strings.Fields(line); words[0] == "Private_Dirty:" || words[0] == "Private_Clean:" {
				kilobytes, _ := strconv.Atoi(words[1])
				bytes += kilobytes << 10
			}
		}
	}
	return bytes, nil
}

// clickOn moves the mouse to an element and clicks. chromedp.Click would first learn of all elements of the page, which are others by then.
func clickOn(selector string) browserStep {
	return chromedp.Func(func(ctx context.Context, page *chromedp.Target) error {
		middle := fmt.Sprintf(`(() => { const r = document.querySelector(%q).getBoundingClientRect(); return [r.x + r.width / 2, r.y + r.height / 2] })()`, selector)
		at, err := chromedp.Evaluate[[]float64](middle)(ctx, page)
		if err != nil {
			return err
		}
		_, err = chromedp.MouseClickXY(at[0], at[1])(ctx, page)
		return err
	})
}

// buttonSays waits for the text of the button that follows. To look for it on the whole page, as shows does, would keep the page from its work.
func buttonSays(text string) browserStep {
	return chromedp.Func(func(ctx context.Context, page *chromedp.Target) error {
		for now := ""; now != text; {
			if _, err := evaluate(`document.querySelector("[data-follow]").textContent`, &now)(ctx, page); err != nil {
				return err
			}
			time.Sleep(20 * time.Millisecond)
		}
		return nil
	})
}

// The page stays responsive while it tails 5,000 records per second: for ten minutes with COMPAT_FULL, otherwise for a few seconds. The
// browser reports the latency from each click to the next paint. The page counts every record once, including those that arrive while it is
// paused.
func TestConsoleTailsBusyTopic(t *testing.T) {
	b, browser := startConsole(t)
	length, pause := 5*time.Second, 50*time.Millisecond
	if full {
		length, pause = 10*time.Minute, 3*time.Second
	}
	ctx, cancel := context.WithTimeout(browser, length+time.Minute)
	defer cancel()
	run := func(what string, actions ...browserStep) {
		t.Helper()
		within, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		if err := chromedp.Do(within, actions...); err != nil {
			t.Fatalf("%s: %v", what, err)
		}
	}
	// Without this the browser would keep all that the page has received, for chromedp.
	run("forgetting", devTools(cdpnetwork.Disable, cdp.Empty{}))
	run("following", chromedp.Navigate("http://"+b.admin+"/topics/payments"), chromedp.WaitVisible("[data-follow]"), runScript(`
		window.clicks = [];
		new PerformanceObserver((list) => list.getEntries().filter((e) => e.name === "click").forEach((e) => clicks.push(e.duration)))
			.observe({ type: "event", durationThreshold: 16 });`), chromedp.Click("[data-follow]"), shows("waiting for records"))

	writing, stop := context.WithTimeout(ctx, length)
	written := make(chan int, 1)
	go func() { written <- writeSteadily(writing, t, b, "payments") }()
	t.Cleanup(stop)
	run("waiting for the first", shows("new record"))
	most, clicks := 0, 0
	for began := time.Now(); writing.Err() == nil; clicks += 2 {
		run("stopping", clickOn("[data-follow]"), buttonSays("Resume live tail"))
		run("going on", clickOn("[data-follow]"), buttonSays("Stop"))
		memory := 0
		run("asking for the memory", chromedp.Func(func(ctx context.Context, _ *chromedp.Target) (err error) {
			memory, err = pageMemory(ctx)
			return err
		}))
		if most = max(most, memory); clicks%40 == 0 {
			t.Logf("%v: %d MB", time.Since(began).Round(time.Second), memory>>20)
		}
		time.Sleep(pause)
	}
	records := <-written
	for counted, end := "", time.Now().Add(20*time.Second); counted != fmt.Sprint(records); {
		run("counting", evaluate(`document.querySelector("[role=status]").textContent.replace(/\D/g, "")`, &counted), chromedp.Sleep(50*time.Millisecond))
		if time.Now().After(end) {
			t.Fatalf("the page has counted %s of %d records", counted, records)
		}
	}
	left := 0
	if run("looking at the list", evaluate(`((list) => list.childNodes.length - list.rows.length)(document.querySelector("tbody"))`, &left)); left > 0 {
		t.Errorf("the list has %d nodes that are no rows", left)
	}
	var slow []float64 // milliseconds, of clicks that took longer than 16
	run("reading the times", evaluate(`clicks`, &slow))
	slices.Sort(slow)
	slow = append(make([]float64, max(clicks-len(slow), 0)), slow...)
	p95 := slow[len(slow)*95/100]
	t.Logf("%d records, %d clicks, p95 %v ms, the slowest %v ms, at most %d MB", records, clicks, p95, slow[len(slow)-1], most>>20)
	if most > maxPageMemory {
		t.Errorf("the page has %d MB", most>>20)
	}
	reportSpeed(t, p95 <= 100, "p95 of clicks: %v ms (target 100 ms)", p95)
}
