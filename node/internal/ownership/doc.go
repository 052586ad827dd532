// Package ownership lets only one cluster write to a timeline in the object store. A clone of a cluster's disks has the same ids as the
// original, so ownership rests on a token that keeps changing. Each node with a store runs a Guard. Start with Guard.step.
//
// A node advances the token by committing a random successor to the metadata, and then replacing the store's token with a conditional write.
// The metadata comes first, so the store is never ahead of its owner, whatever crashes or gets lost. Any node can complete the second step.
// A cluster is therefore stale exactly if the store has a token that the cluster has not issued. An earlier token of its own, as in a copied
// bucket or a store that it returns to, is no conflict. controller.TokenHistory tells the two apart; sequence numbers cannot.
//
// A clone that was made a moment ago has the current token. So a node writes nothing until it has seen the store take a token that was
// issued after its start. It asks for one by adding a challenge to the store's token, and a running node that may write responds by
// advancing. If that node belongs to another cluster, the challenger is now stale. Only if no node responds in time does the challenger
// advance the token itself. The permission to write lasts for less than that time, unless the node reads the token again.
//
// A clone that starts while the original is down cannot be told from it, and wins. Deletions are delayed for that case, and Guard.Fork
// lets the original continue with its objects.
//
// A Binding answers the converse question: whether a store is the one that this cluster has been using.
package ownership
