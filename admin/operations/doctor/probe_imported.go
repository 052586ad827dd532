package doctor

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

// describeImported queries the state of the segments imported from Apache Kafka. Other broker implementations ignore the tagged field.
func (c *conn) describeImported(a *Answer) {
	req, resp := kmsg.NewPtrDescribeLogDirsRequest(), kmsg.NewPtrDescribeLogDirsResponse()
	version, ok := a.Versions.best(keyDescribeLogDirs, req.MaxVersion())
	if req.Version = version; !ok || !req.IsFlexible() {
		return
	}
	req.Topics = []kmsg.DescribeLogDirsRequestTopic{} // none
	req.UnknownTags.Set(kafkaproto.TagDirImported, nil)
	if err := c.request(req, resp); err != nil {
		return
	}
	for _, d := range resp.Dirs {
		d.UnknownTags.Each(func(tag uint32, field []byte) {
			if n := kafkaproto.Int64s(field); tag == kafkaproto.TagDirImported && len(n) >= 5 {
				a.Imported = append(a.Imported, Imported{d.Dir, n[0], n[1], n[2], n[3], n[4] != 0})
			}
		})
	}
}
