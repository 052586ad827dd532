//go:build !linux

package main

func keepPagesPresent(int64) (release func()) { return func() {} }
