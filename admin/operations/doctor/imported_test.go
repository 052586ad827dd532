package doctor

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

func TestImportedSegmentsAreReported(t *testing.T) {
	for _, row := range []struct {
		counts   []int64
		severity Severity
		words    string
	}{
		{[]int64{9, 4, 3 << 20, 0, 1}, Warning, "4 of 9 segments imported from Apache Kafka are not checked yet (3 MiB)"},
		{[]int64{9, 4, 3 << 20, 1, 1}, Problem, "1 of 9 segments imported from Apache Kafka have corrupt records"},
		{[]int64{9, 0, 0, 0, 1}, OK, "streambus import finish"},
	} {
		c := withOffsets(t)
		c.ControlKey(keyDescribeLogDirs, func(req kmsg.Request) (kmsg.Response, error, bool) {
			c.KeepControl()
			resp := req.ResponseKind().(*kmsg.DescribeLogDirsResponse)
			resp.Dirs = make([]kmsg.DescribeLogDirsResponseDir, 2)
			resp.Dirs[0].UnknownTags.Set(kafkaproto.TagDirImported, []byte{1})
			resp.Dirs[1].UnknownTags.Set(kafkaproto.TagDirImported, kafkaproto.AppendInt64s(nil, row.counts...))
			return resp, nil, true
		})
		finds(t, examine(t, world{}.options(c.ListenAddrs()[0])), row.severity, row.words)
	}
}
