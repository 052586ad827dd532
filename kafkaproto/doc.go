// Package kafkaproto turns wire bytes into typed values and back: frames, headers, requests, record batches, fetch
// responses, errors. It never touches a socket or a file and keeps no state but pools of buffers. The broker, the storage
// engine and the command line drive it; batch.go is the file to read first.
//
// The input of every function may be malicious. Lengths are checked before they are used, memory is allocated for the bytes that have
// arrived and not for a length that the sender claims, and no input causes a panic.
package kafkaproto
