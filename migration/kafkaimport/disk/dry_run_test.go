package disk

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/streambus/streambus/internal/config"
	kafka "github.com/streambus/streambus/migration/kafkaimport/kafkatest"
)

func withMetadata(records ...[]byte) change {
	return func(f kafka.Files) { f.AddMetadata("/k/a", metadata(records...)...) }
}

// startKafka takes Kafka's locks until the test ends.
func startKafka(t *testing.T, l *Layout) {
	held, err := lockAll(l.env.FS, l.dirs)
	check(t, err)
	t.Cleanup(held.release)
}

func TestDryRunWorksBesideKafka(t *testing.T) {
	files := changed(killed, resize(file(4, ".log"), -1)) // in the middle of a write
	l, f := layoutWith(t, files)
	startKafka(t, l)
	s, err := l.Import(ImportOptions{DryRun: true})
	check(t, err)
	sameFiles(t, filesIn(f, "/k"), files)
	if s.Segments != 3 || s.Bytes == 0 || len(s.Notes) != 1 || !strings.Contains(fmt.Sprint(s.Differences), "sync time is") {
		t.Errorf("%+v", s)
	}

	f.link = func(string, string) error { return f.RemoveAll(file(0, ".log")) } // retention, after the log was listed
	_, err = l.Import(ImportOptions{DryRun: true})
	check(t, err)
}

func TestKafkaCanStartDuringDryRun(t *testing.T) {
	l, _ := layoutWith(t, changed(set("/k/a/"+lockFile, nil)))
	_, err := l.Import(ImportOptions{DryRun: true, CheckConfig: func(*config.Config) error {
		startKafka(t, l)
		return errors.New("started")
	}})
	refused(t, err, "started")
}

func TestAllObjectionsAreListedAtOnce(t *testing.T) {
	records := append(kafka.Topic("absent", 0, []int32{1}, []int32{1}), kafka.Feature("mirror.version", 1),
		kafka.Record(4, 2, "orders", "segment.bytes", "20000"), kafka.Record(4, 2, "absent", "segment.bytes", "20000"))
	files := changed(withMetadata(records...), set("/k/b.streambus/mine", nil), set(orders+"/"+epochsFile, []byte("x")))
	for _, dryRun := range []bool{false, true} {
		l, f := layoutWith(t, files)
		if dryRun {
			startKafka(t, l)
		}
		_, err := l.Import(ImportOptions{DryRun: dryRun})
		for _, want := range []string{"mirror.version", "of topic orders", "of topic absent", "absent-0 is missing", "in the way", epochsFile} {
			if strings.Count(fmt.Sprint(err), want) != 1 {
				t.Errorf("dry run %v: want %q once in\n%v", dryRun, want, err)
			}
		}
		sameFiles(t, filesIn(f, "/k"), files)
	}
}
