// obey_pq: runs the orders of ../programs.py. It uses the pool of database/sql, which
// silently repeats a statement on a new connection after FATAL.
package main

import (
	"bufio"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/lib/pq"
)

var (
	db *sql.DB
	tx *sql.Tx
)

func copyRows(numbers []string) error {
	statement, err := tx.Prepare(pq.CopyIn("marks", "n"))
	if err != nil {
		return err
	}
	defer statement.Close()
	for _, number := range numbers {
		if _, err = statement.Exec(number); err != nil {
			return err
		}
	}
	_, err = statement.Exec()
	return err
}

func obey(verb string, words []string) (value string, err error) {
	exec := db.Exec
	if tx != nil {
		exec = tx.Exec
	}
	switch verb {
	case "connect":
		if db, err = sql.Open("postgres", ""); err == nil {
			db.SetMaxOpenConns(1)
		}
	case "script":
		_, err = exec(words[0])
	case "run":
		_, err = exec(strings.Replace(words[0], "?", "$1", 1), words[1])
	case "ask":
		err = db.QueryRow(strings.Replace(words[0], "?", "$1", 1), words[1]).Scan(&value)
	case "copy":
		err = copyRows(words)
	case "begin":
		tx, err = db.Begin()
	case "commit":
		err, tx = tx.Commit(), nil
	case "rollback":
		if tx != nil {
			err, tx = tx.Rollback(), nil
		}
	}
	return
}

func main() {
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		words := strings.Split(input.Text(), "\t")
		value, err := obey(words[0], words[1:])
		var refusal *pq.Error
		if errors.As(err, &refusal) {
			fmt.Println(refusal.Code, refusal.Message)
		} else if err != nil {
			fmt.Println("none", err)
		} else {
			fmt.Println("ok", value)
		}
	}
}
