package kafkatools

import (
	"bytes"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/internal/testing/testwait"
)

func TestRecordsArePrintedAsKafkasToolDoes(t *testing.T) {
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "lines", "others"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	client, err := kgo.NewClient(kgo.SeedBrokers(c.ListenAddrs()...))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	at := time.UnixMilli(1_700_000_000_123)
	if err := client.ProduceSync(t.Context(),
		&kgo.Record{Topic: "lines", Timestamp: at, Key: []byte("k"), Value: []byte("first"), Headers: []kgo.RecordHeader{{Key: "a", Value: []byte("1")}, {Key: "b"}}},
		&kgo.Record{Topic: "lines", Timestamp: at, Value: []byte{0, 0, 0, 0, 0, 0, 0, 42}},
		&kgo.Record{Topic: "lines", Timestamp: at, Key: []byte("gone")},
	).FirstErr(); err != nil {
		t.Fatal(err)
	}
	const all = "--topic lines --from-beginning --max-messages 3"
	for _, step := range []struct {
		args        string
		code        int
		out         string
		wantMessage string
	}{
		{all, 0, "first\n\x00\x00\x00\x00\x00\x00\x00*\nnull\n", "Processed a total of 3 messages"},
		{"--include li.* --group g --from-beginning --max-messages 1", 0, "first\n", "total of 1 "},
		{"--topic lines --partition 0 --offset 1 --max-messages 1 --value-deserializer org.apache.kafka.common.serialization.LongDeserializer", 0, "42\n", ""},
		{all + " --formatter-property print.key=true --formatter-property print.value=false --formatter-property null.literal=- --formatter-property key.separator=;", 0, "k\n-\ngone\n", ""},
		{"--topic lines --partition 0 --offset 0 --max-messages 1 --formatter-property print.timestamp=true --formatter-property print.headers=true " +
			"--formatter-property print.partition=true --formatter-property print.offset=true --formatter-property print.epoch=true",
			0, "CreateTime:1700000000123\tPartition:0\tOffset:0\tEpoch:NOT_PRESENT\ta:1,b:null\tfirst\n", ""},
		{"--topic lines --timeout-ms 300", 0, "", "org.apache.kafka.common.errors.TimeoutException"},
		{"--topic missing --timeout-ms 300", 0, "", "Processed a total of 0 messages"},
		{"--topic lines --include x", 1, "", "Exactly one of the following arguments is required: [topic], [include]"},
		{"--include=", 1, "", "Option --include has an empty value"},
		{"--topic lines --offset 3", 1, "", "The partition is required when offset is specified."},
		{"--topic lines --partition 0 --offset -3", 1, "", "The provided offset value '-3' is incorrect."},
		{"--topic lines --partition 0 --group g", 1, "", "Options group and partition cannot be specified together."},
		{"--topic lines --from-beginning --command-property auto.offset.reset=latest", 1, "", "Can't simultaneously specify --from-beginning"},
		{all + " --value-deserializer LongDeserializer", 1, "", "Size of data received is not 8"},
		{all + " --value-deserializer LongDeserializer --skip-message-on-error", 0, "42\nnull\n", "Size of data received is not 8"},
		{"--topic lines --formatter example.Mine", 1, "", "Java classes can't be loaded"},
	} {
		var out, stderr bytes.Buffer
		args := append([]string{"--bootstrap-server", c.ListenAddrs()[0]}, strings.Fields(step.args)...)
		code := Run(t.Context(), Command{Tool: "kafka-console-consumer", Args: args, Out: &out, Err: &stderr})
		if code != step.code || out.String() != step.out || !strings.Contains(stderr.String(), step.wantMessage) {
			t.Errorf("%s: %d %q\n%s", step.args, code, out.String(), stderr.String())
		}
	}
}

func TestNumbersArePrintedAsJavaDoes(t *testing.T) {
	for x, want := range map[float64]string{0: "0.0", 1: "1.0", -2.5: "-2.5", 0.001: "0.001", 1e-4: "1.0E-4", 12345678: "1.2345678E7", 9999999: "9999999.0", 1e300: "1.0E300"} {
		if got := string(appendDouble(nil, x, 64)); got != want {
			t.Errorf("%v is printed as %s, not %s", x, got, want)
		}
	}
}

// slowWriter sleeps in its first write.
type slowWriter struct {
	bytes.Buffer
	pause time.Duration
}

func (w *slowWriter) Write(p []byte) (int, error) {
	time.Sleep(w.pause)
	w.pause = 0
	return w.Buffer.Write(p)
}

func TestIdleTimeoutExcludesTimeSpentWriting(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		const timeout = 8 * time.Second
		var expired atomic.Bool
		out := &slowWriter{pause: time.Minute}
		sink := &idleSink{timeout: timeout, timer: time.AfterFunc(timeout, func() { expired.Store(true) })}
		c := &call{Command: &Command{Out: out}, given: &given{}, tool: consumerTool()}
		var err error
		if sink.RecordSink, err = newRecordPrinter(c); err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(sink.Record(&kgo.Record{Value: []byte("first")}), sink.Flush()); err != nil || out.String() != "first\n" {
			t.Fatalf("wrote %q, %v; want the record", out.String(), err)
		}
		for range 7 { // empty polls don't restart the timer
			time.Sleep(time.Second)
			if err := sink.Flush(); err != nil {
				t.Fatal(err)
			}
		}
		if expired.Load() {
			t.Fatal("the timeout expired after 7 s of waiting")
		}
		time.Sleep(2 * time.Second)
		if !expired.Load() {
			t.Fatal("the timeout did not expire after 9 s of waiting")
		}
	})
}
