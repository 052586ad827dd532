package broker

// InitializeShareGroupState (key 83): initializes the state of a share partition (KIP-932)
//
// Versions: 0. Only nodes send it, to the share coordinator of the partition (FindCoordinator, key type 2).
//
// Behaviour: each partition has its own error. Without a group, or with a topic that has no partitions, the response is empty.

func handleInitializeShareGroupState(s *Server, r *request) { s.sharing.state.Serve(r.req, r.reply) }
