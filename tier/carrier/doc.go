// Package carrier carries logs to an object store and reads them there, as package tier decides. A node has one Carrier, and a Lead for each tiered
// log that it leads. The Lead drives the log's tier.Machine: it offers it segments, carries out its actions, and tries again what fails.
//
// Reading never waits for the store. What is not here yet is fetched in the background, and Source.Arrived says when it has come. Ranges that were
// read are kept in files (cache.go), so that several readers and the next request find them there.
//
// Read carrier.go first, then lead.go and upload.go for the way to the store, and read.go for the way back.
package carrier
