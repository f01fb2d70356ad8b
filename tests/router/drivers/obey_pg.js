// obey_pg.js: runs the orders of ../programs.py.
const {readFileSync} = require('node:fs');
const {createInterface} = require('node:readline');
const {Client, Query} = require('pg');

let db;
const orders = {
  async connect() {
    db = new Client({ssl: {host: process.env.PGHOST, ca: readFileSync(process.env.PGSSLROOTCERT)}});
    db.on('error', () => {});  // the next query fails, too
    await db.connect();
  },
  script: (sql) => db.query(sql),
  run: (sql, number) => db.query(sql.replace('?', '$1'), [number]),
  ask: async (sql, number) => Object.values((await orders.run(sql, number)).rows[0])[0],
  copy: (...numbers) => new Promise((resolve, reject) => {
    const copy =
        new Query('COPY marks (n) FROM STDIN', (error) => error ? reject(error) : resolve());
    copy.handleCopyInResponse = (connection) => {
      connection.sendCopyFromChunk(Buffer.from(numbers.join('\n') + '\n'));
      connection.endCopyFrom();
    };
    db.query(copy);
  }),
  begin: () => db.query('BEGIN'),
  commit: () => db.query('COMMIT'),
  rollback: () => db.query('ROLLBACK'),
};

async function main() {
  for await (const line of createInterface({input: process.stdin})) {
    const [verb, ...words] = line.split('\t');
    try {
      console.log(`ok ${await orders[verb](...words)}`);
    } catch (error) {
      console.log(`${error.code || 'none'} ${error.message}`);
    }
  }
  process.exit();
}

main();
