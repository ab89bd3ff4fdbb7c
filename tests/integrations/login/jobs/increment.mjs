import pg from "pg";

const job = Number(process.env.JOB);
const client = new pg.Client(process.env.DATABASE_URL);
await client.connect();
const { rows } = await client.query("SELECT n + slow($1) AS n FROM counter", [job]);
await client.query("CALL store($1, $2)", [job, rows[0].n + 1]);
await client.end();
