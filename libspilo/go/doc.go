// Package spilo keeps PostgreSQL highly available. It is a thin layer on the C library libspilo.
//
// A [Client] shows and operates a cluster, an [Agent] runs a node, and an [Election] is a lock for
// any program. Any number of goroutines can use each of them.
//
// The context is the only time limit of a call. Its end stops the wait, and rolls nothing back:
// ask [MayHaveChanged]. Each failure is an [*Error], which errors.Is compares with a [Code], with a
// [Reason], and with the error of the context.
//
// In a result, the zero value of a field means unknown or absent, unless its comment says more.
package spilo
