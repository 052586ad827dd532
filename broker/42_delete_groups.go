package broker

// DeleteGroups (key 42): deletes empty groups and their offsets (KIP-229)
//
// Versions: 0-3. An error message per group (KIP-1331) from 3.
//
// Behaviour:
//   - Each group has its own error, such as NON_EMPTY_GROUP or GROUP_ID_NOT_FOUND. A duplicate group gets a single
//     entry.
//   - The error message is always null. Kafka sets it only if it cannot delete a streams group's topology description.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/groups"
	"github.com/streambus/streambus/kafkaproto"
)

func handleDeleteGroups(s *Server, r *request) {
	req := r.req.(*kmsg.DeleteGroupsRequest)
	names := distinct(req.Groups)
	resp := kmsg.NewPtrDeleteGroupsResponse()
	resp.Groups = make([]kmsg.DeleteGroupsResponseGroup, len(names))
	g := newMultiReply(r, resp, len(names))
	for i, name := range names {
		out := &resp.Groups[i]
		out.Group = name
		if err := r.authorize(deleteGroup, name); err != nil {
			out.ErrorCode = kafkaproto.Code(err)
			g.done()
			continue
		}
		s.submitToGroup(name, groups.DeleteGroup{Group: name}, func(_ any, err error) {
			out.ErrorCode = kafkaproto.Code(err)
			g.done()
		})
	}
	g.done()
}

// distinct removes duplicates, and keeps the order of first occurrence.
func distinct(names []string) []string {
	seen := make(map[string]bool, len(names))
	var out []string
	for _, n := range names {
		if !seen[n] {
			seen[n] = true
			out = append(out, n)
		}
	}
	return out
}
