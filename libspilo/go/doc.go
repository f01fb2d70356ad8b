// Package spilo keeps PostgreSQL highly available. It is a thin layer on the C library libspilo.
//
// A [Client] shows and operates a cluster, an [Agent] runs a node, and an [Election] is a lock for
// any program. Any number of goroutines can use each of them.
//
// The end of a context stops the wait, and rolls nothing back: ask [MayHaveChanged]. Without a
// deadline, a read has 10 s, a change 30 s, and a long operation between 2 minutes and a day. Only
// Agent.Start, Agent.Stop and the methods named Wait then have no limit.
//
// Each failure is an [*Error], which errors.Is compares with a [Code], with a [Reason], and with the
// error of the context.
//
// In a result, the zero value of a field means unknown or absent, unless its comment says more.
package spilo
