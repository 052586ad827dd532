package backup

import (
	"fmt"
	"strings"
	"weak"

	"github.com/streambus/streambus/controller"
)

// maxListedPartitions limits the partitions that an omission names.
const maxListedPartitions = 10

// omissions describes what a point lacks although the store has lost nothing: the credentials, if the cluster was configured to omit them,
// and the last seconds of the partitions that were offline. An earlier point has no more of them, so they are not gaps, and fail no restore.
func (c *Catalog) omissions(p Point) []string {
	return append(c.omittedCredentials(p), offlinePartitions(p, allTopics)...)
}

// omittedCredentials returns one omission if a point's metadata is unencrypted.
func (c *Catalog) omittedCredentials(p Point) []string {
	if _, unencrypted := c.plain.Load(weak.Make(p.image)); !unencrypted {
		return nil
	}
	return []string{"the backup has no credentials, because it was written without backup.key.file: " +
		"after a restore, set SCRAM users, delegation tokens, link credentials and sensitive dynamic configs again"}
}

// offlinePartitions returns one omission if some of the wanted topics' partitions have no leader at a point.
func offlinePartitions(p Point, wants func(*controller.Topic) bool) []string {
	var names []string
	for t := range p.image.Topics() {
		for _, part := range t.Partitions {
			if part.Leader == controller.NoLeader && wants(t) {
				names = append(names, fmt.Sprintf("%s-%d", t.Name, part.ID))
			}
		}
	}
	if len(names) == 0 {
		return nil
	}
	if more := len(names) - maxListedPartitions; more > 0 {
		names = append(names[:maxListedPartitions], fmt.Sprintf("and %d more", more))
	}
	return []string{"these partitions had no leader, so they lack any records that were acknowledged after their last round: " + strings.Join(names, ", ")}
}
