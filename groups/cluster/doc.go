// Package cluster builds the immutable views of topics and group configs that group coordinators use, from the metadata image and the node's
// configuration. Package node publishes them to all coordinators when the metadata changes. Read topics.go first.
package cluster
