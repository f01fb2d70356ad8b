module caller

go 1.19

require spilo v0.0.0

replace spilo => ../../../../libspilo/go
