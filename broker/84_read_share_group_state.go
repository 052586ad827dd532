package broker

// ReadShareGroupState (key 84): returns a share partition's delivery state to its leader, and fences earlier leaders (KIP-932)
//
// Versions: 0. Only nodes send it, to the share coordinator of the partition (FindCoordinator, key type 2).
//
// Behaviour: each partition has its own error. Without a group, or with a topic that has no partitions, the response is empty.

func handleReadShareGroupState(s *Server, r *request) { s.sharing.state.Serve(r.req, r.reply) }
