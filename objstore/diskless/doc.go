// Package diskless keeps the records of diskless topics in an object store, so that none travel between brokers.
//
// A diskless partition is an ordinary replicated, tiered log whose batches are references: the producer's batch header,
// followed by the location of the batch in a WAL object. Idempotence, transactions, replication and failover read only
// batch headers, so they do not know the difference. The log may also hold inline batches, such as transaction markers
// and restored records. A batch takes these steps:
//
//  1. The node that receives it, a leader or a gateway, validates it and calls Service.Add. That collects the batches of
//     all partitions in one WAL object (writer.go), uploads it (upload.go), and returns references (reference.go).
//  2. The leader checks the reference with Service.Admit, appends it, and acknowledges it once it is committed.
//  3. Readers turn references back into batches (resolve.go), through a cache of WAL objects (download.go).
//  4. The leader groups the references into segments (segments.go), and tiered storage uploads their records as its
//     usual objects. Each replica verifies those objects, and then deletes the references. Meanwhile, the batches of
//     small segments are copied to merged objects (merge.go).
//  5. Package gc deletes the WAL objects that no replica references.
//
// The package never assigns an offset or authorizes a client. Packages partition and broker drive it. docs/format
// describes objects and references.
package diskless
