module go_reconciler

go 1.19

require spilo v0.0.0

// The package libspilo-dev has the same files in /usr/share/spilo/go.
replace spilo => ../../../libspilo/go
