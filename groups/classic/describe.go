package classic

// Dead is the state reported for a group that does not exist.
const Dead = "Dead"

// Describe returns the current state of the group. A nil group is Dead. Kafka: GroupMetadataManager.describeGroups.
func (g *Group) Describe() DescribedGroup {
	if g == nil {
		return DescribedGroup{State: Dead}
	}
	out := DescribedGroup{State: g.state.String(), ProtocolType: g.protocolType, Members: make([]DescribedMember, len(g.order))}
	if g.state == stable && g.protocol != nil {
		out.Protocol = *g.protocol
	}
	for i, mb := range g.order {
		d := DescribedMember{
			MemberID: mb.id, InstanceID: mb.instance, ClientID: mb.clientID, ClientHost: mb.clientHost, Assignment: mb.assignment,
		}
		if g.state == stable {
			d.Metadata = mb.metadata(g.protocol)
		}
		out.Members[i] = d
	}
	return out
}
