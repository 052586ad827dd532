package embedded_test

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/embedded"
	"github.com/streambus/streambus/embedded/streambustest"
)

func TestTopicRestoreKeepsTimestampsAfter2262(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	target := operations.Target{Bootstrap: streambustest.Start(t, embedded.Options{}).Addrs()}
	filler, err := operations.CreateAndFill(ctx, target, "events", 2, -1, map[string]string{"retention.ms": "-1"})
	if err != nil {
		t.Fatal(err)
	}
	var want []string
	value := make([]byte, 200_000) // several batches in each partition
	for offset, millis := range []int64{1000, 1767225600000000, 2000, -1, math.MaxInt64, 1767225600000000000} {
		for partition := range int32(2) {
			want = append(want, fmt.Sprint(partition, "/", offset, "/", millis))
			err = errors.Join(err, filler.Write(ctx, operations.CopiedRecord{Partition: partition, Timestamp: time.UnixMilli(millis), Value: value}))
		}
	}
	if err := errors.Join(err, filler.Close(ctx)); err != nil {
		t.Fatal(err)
	}
	if records, bytes := filler.Written(); records != 12 || bytes != 12*200_000 {
		t.Errorf("written: %d records of %d bytes", records, bytes)
	}
	o := cli.NewConsumeOptions("events")
	o.Template = `%p/%o/%T\n`
	o.UntilEnd = true
	var out strings.Builder
	if _, err := cli.Consume(ctx, target, o, &out); err != nil {
		t.Fatal(err)
	}
	got := strings.Fields(out.String())
	slices.Sort(got)
	if slices.Sort(want); !slices.Equal(got, want) {
		t.Errorf("got %s, want %s", got, want)
	}
}
