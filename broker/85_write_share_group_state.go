package broker

// WriteShareGroupState (key 85): persists the delivery state of a share partition (KIP-932)
//
// Versions: 0-1. The delivery complete count from 1 on. Only nodes send it, to the share coordinator of the partition (FindCoordinator, key
// type 2).
//
// Behaviour: each partition has its own error. Without a group, or with a topic that has no partitions, the response is empty.

func handleWriteShareGroupState(s *Server, r *request) { s.sharing.state.Serve(r.req, r.reply) }
