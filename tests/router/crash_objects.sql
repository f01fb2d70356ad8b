-- The objects for crashes.py and random_crashes.py. A superuser runs this file, also again.
SET client_min_messages = error;
DROP SCHEMA IF EXISTS made CASCADE;
DROP TABLE IF EXISTS marks, accounts, turnstile CASCADE;
DROP EXTENSION IF EXISTS postgres_fdw CASCADE;
DROP LANGUAGE IF EXISTS plloose CASCADE;
CREATE EXTENSION postgres_fdw;
CREATE EXTENSION IF NOT EXISTS dblink;
CREATE SCHEMA made AUTHORIZATION app;

-- No key hides a doubled row.
CREATE TABLE marks (
  n bigint,
  owner text DEFAULT current_setting('app.owner', true),
  tenant text DEFAULT current_setting('app.tenant', true));
CREATE INDEX ON marks (n);
CREATE TABLE accounts (owner text, side int, balance int);
CREATE TABLE turnstile ();
CREATE TABLE made.busy (n int);
CREATE TABLE made.quiet (n int);
CREATE TABLE made.payments (n bigint PRIMARY KEY);
CREATE SEQUENCE made.tickets;
CREATE UNLOGGED TABLE made.scratch ();
GRANT ALL ON made.payments, made.tickets, made.scratch TO app;
ALTER TABLE made.busy OWNER TO app;
ALTER TABLE made.quiet OWNER TO app;
GRANT ALL ON marks, accounts, turnstile TO app;

CREATE VIEW made.effects (owner, effect) AS
  SELECT owner, n::text FROM marks
  UNION ALL SELECT gid, 'prepared' FROM pg_prepared_xacts
  UNION ALL SELECT relname, CASE WHEN NOT indisvalid THEN 'invalid' ELSE 'made' END
    FROM pg_class LEFT JOIN pg_index ON indexrelid = oid;

-- Waits while the session `blocker` lives.
CREATE OR REPLACE FUNCTION pause(n int) RETURNS int LANGUAGE plpgsql
  AS 'BEGIN PERFORM FROM turnstile; RETURN n; END';
-- Fails in a request that is repeated after the crash.
CREATE OR REPLACE FUNCTION once() RETURNS int LANGUAGE sql
  AS $$ SELECT 1 / count(*) FROM pg_stat_activity WHERE application_name = 'blocker' $$;
CREATE OR REPLACE FUNCTION change(n bigint) RETURNS bigint LANGUAGE plpgsql AS $$ BEGIN
  PERFORM set_config('app.tenant', n::text, false), set_config('timezone', 'Asia/Tokyo', false);
  RETURN n;
END $$;
CREATE OR REPLACE PROCEDURE mark_twice(first bigint) LANGUAGE plpgsql AS $$ BEGIN
  INSERT INTO marks VALUES (first);
  COMMIT;
  INSERT INTO marks VALUES (first + 1);
END $$;
-- textlen() takes the number for an address.
CREATE OR REPLACE FUNCTION crash(int) RETURNS int STABLE PARALLEL SAFE LANGUAGE internal
  AS 'textlen';

-- Ways to act outside the transaction. The foreign server is the present primary.
DO $$ BEGIN
  EXECUTE format('CREATE SERVER itself FOREIGN DATA WRAPPER postgres_fdw
    OPTIONS (host %L, dbname %L)', host(inet_server_addr()), 'postgres');
END $$;
CREATE USER MAPPING FOR app SERVER itself OPTIONS (user 'app', password 'seKret-of-app');
CREATE FOREIGN TABLE remote_marks (n bigint, owner text) SERVER itself OPTIONS (table_name 'marks');
GRANT USAGE ON FOREIGN SERVER itself TO app;
GRANT ALL ON remote_marks TO app;
CREATE OR REPLACE FUNCTION run_program() RETURNS void LANGUAGE sql SECURITY DEFINER
  AS $$ COPY (SELECT 1) TO PROGRAM 'cat >/dev/null' $$;
CREATE FUNCTION made.handler() RETURNS language_handler LANGUAGE c
  AS '$libdir/plpgsql', 'plpgsql_call_handler';
CREATE LANGUAGE plloose HANDLER made.handler;
CREATE FUNCTION untrusted() RETURNS int LANGUAGE plloose AS 'BEGIN RETURN 1; END';
-- A library without state can still act outside, as a client for HTTP does.
CREATE FUNCTION made.unknown(bigint) RETURNS bigint LANGUAGE c
  AS '$libdir/dict_snowball', 'dsnowball_init';  -- it takes 0 for an empty list, and fails
CREATE OR REPLACE FUNCTION listed() RETURNS bool LANGUAGE plpgsql
  AS 'BEGIN RETURN made.unknown(0) > 0; EXCEPTION WHEN OTHERS THEN RETURN true; END';
ALTER ROLE app SET spilo.stateless_libraries = dict_snowball;
