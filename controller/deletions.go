package controller

import "github.com/streambus/streambus/internal/machine"

// deletions returns a log message for each event of one Step that deletes something. It reads the events, so that no command or
// timer can delete without one. before is the image that the Step started from.
func deletions(before *Image, events []Event) (notes []machine.Note) {
	add := func(text string, resource any, attrs ...any) {
		notes = append(notes, machine.Note{Text: text, Attrs: append([]any{"resource", resource}, attrs...)})
	}
	for _, event := range events {
		switch e := event.(type) {
		case *TopicDeleted:
			if t, ok := before.TopicByID(e.ID); ok {
				add("topic deleted", t.Name, "topic_id", e.ID.String(), "partitions", len(t.Partitions))
			}
		case *BrokerUnregistered:
			add("broker registration deleted", e.ID)
		case *ACLRemoved:
			if acl, ok := before.acls.Get(string(e.ID[:])); ok {
				add("ACL deleted", acl.String())
			}
		case *ScramRemoved:
			add("SCRAM credential deleted", e.User.Name, "mechanism", e.User.Mechanism.String())
		case *TokenRemoved:
			add("delegation token deleted", e.ID)
		case *QuotaChanged:
			if e.Value == 0 {
				add("quota deleted", e.Entity.String(), "quota", e.Name)
			}
		case *LinkChanged:
			if e.Link.State == "" {
				add("link deleted", e.Link.Name)
			}
		}
	}
	return notes
}
