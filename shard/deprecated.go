package shard

// Deprecated: Use [Host.Broadcast].
func (h *Host) Tell(input any) { h.Broadcast(input) }
