module spilo

go 1.19
