// with_pg.js NUMBER: inserts the number with a prepared statement, until the first error.
const {readFileSync} = require('node:fs');
const {setTimeout} = require('node:timers/promises');
const {Pool} = require('pg');

async function main() {
  const pool =
      new Pool({ssl: {host: process.env.PGHOST, ca: readFileSync(process.env.PGSSLROOTCERT)}});
  for (;;) {
    await pool.query(
        {name: 'insert', text: 'INSERT INTO ledger VALUES ($1)', values: [process.argv[2]]});
    await setTimeout(20);
  }
}

main();
