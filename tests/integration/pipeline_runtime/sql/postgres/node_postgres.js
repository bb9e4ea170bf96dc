// Reads the tables of schema.sql through node-postgres, which sends all parameters as text. The argument is the port.
const { deepStrictEqual } = require("node:assert");
const { Pool } = require("pg");

async function main() {
  const pool = new Pool({ host: "127.0.0.1", port: process.argv[2], user: "me", database: "keystead" });
  const rows = async (text, ...values) => (await pool.query(text, values)).rows;
  deepStrictEqual(await rows("SELECT name, score, active, tags FROM people WHERE id = ANY($1) LIMIT $2", [1, 3], 5), [
    { name: "ann", score: 1.5, active: true, tags: ["a", "b c"] },
  ]);
  deepStrictEqual(await rows("SELECT id FROM people WHERE name = ANY($1::text[])", ["bob", 'a,"nn', null]), [{ id: "2" }]);
  const values = [new Date("2025-01-01T00:00:00Z"), true, Buffer.from("ab")];
  deepStrictEqual(await rows("SELECT id FROM people WHERE seen > $1 AND active = $2 AND photo = $3", ...values), [{ id: "1" }]);
  deepStrictEqual(await rows("SELECT to_regclass($1) AS found", "public.people"), [{ found: "people" }]);
  await pool.end();
}

main();
