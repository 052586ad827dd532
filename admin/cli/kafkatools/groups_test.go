package kafkatools

import (
	"bytes"
	"testing"

	"github.com/streambus/streambus/admin/operations"
)

func TestMembersArePrintedInKafkasColumns(t *testing.T) {
	var out bytes.Buffer
	c := &groupsCommand{session: &session{out: &out}}
	committed, end, lag := int64(4), int64(5), int64(1)
	g := &operations.GroupDescription{
		Group:   "billing",
		Members: []operations.GroupMember{{MemberID: "consumer-1-0123456789", InstanceID: "a", ClientID: "c", Host: "/127.0.0.1", Assignment: map[string][]int32{"orders": {0, 1}}}},
		Partitions: []operations.GroupPartition{{
			Topic: "orders", Partition: 1, Committed: &committed, LogEnd: &end, Lag: &lag, MemberID: "consumer-1-0123456789", Host: "/127.0.0.1", ClientID: "c",
		}},
	}
	c.printGroupMembers(g)
	c.printGroupOffsets(g)
	want := `
GROUP           CONSUMER-ID           GROUP-INSTANCE-ID HOST            CLIENT-ID       #PARTITIONS     
billing         consumer-1-0123456789 a                 /127.0.0.1      c               2               

GROUP           TOPIC           PARTITION  CURRENT-OFFSET  LOG-END-OFFSET  LAG             CONSUMER-ID           HOST            CLIENT-ID
billing         orders          1          4               5               1               consumer-1-0123456789 /127.0.0.1      c
`
	if out.String() != want {
		t.Errorf("got\n%s\nwant\n%s", out.String(), want)
	}
}
