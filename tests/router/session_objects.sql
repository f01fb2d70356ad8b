-- The objects for session_states.py. A superuser runs this file, also again.
SET client_min_messages = error;
DROP SCHEMA IF EXISTS traps CASCADE;
DROP TABLE IF EXISTS tenants, games, widens, visits, staging, parted CASCADE;
DROP DOMAIN IF EXISTS telling;
CREATE EXTENSION IF NOT EXISTS dblink;
CREATE SEQUENCE IF NOT EXISTS numbers;
CREATE SEQUENCE IF NOT EXISTS others;
CREATE TABLE games (seed int);
CREATE TABLE widens (a int);
ALTER TABLE widens OWNER TO app;
CREATE UNLOGGED TABLE staging (a int);
CREATE TABLE parted (a int) PARTITION BY LIST (a);
CREATE UNLOGGED TABLE parted_1 PARTITION OF parted FOR VALUES IN (1);

-- No text names a custom parameter.
CREATE OR REPLACE FUNCTION enter(text, text) RETURNS text LANGUAGE sql
  AS $$ SELECT set_config('app.' || $1, $2, false) $$;
CREATE OR REPLACE FUNCTION context(text) RETURNS text LANGUAGE sql STABLE
  AS $$ SELECT current_setting('app.' || $1, true) $$;
CREATE TABLE tenants (id, secret) AS VALUES (1, 'one'), (2, 'two'), (3, 'three');
ALTER TABLE tenants ENABLE ROW LEVEL SECURITY;
CREATE POLICY own ON tenants USING (id = coalesce(nullif(context('tenant'), '')::int, id));

CREATE SCHEMA traps;
CREATE FUNCTION traps.never(text, text) RETURNS bool LANGUAGE sql AS 'SELECT false';
CREATE OPERATOR traps.= (FUNCTION = traps.never, LEFTARG = text, RIGHTARG = text);
CREATE VIEW traps.entry AS SELECT set_config('app.' || 'view', 'v', false);
CREATE DOMAIN telling AS text CHECK (set_config('app.domain', VALUE, false) > '');
CREATE FUNCTION traps.define(text, text) RETURNS text LANGUAGE sql SECURITY DEFINER
  AS 'SELECT left(set_config($1, $2, false), 0)';
CREATE FUNCTION traps.with_clause() RETURNS trigger LANGUAGE plpgsql SET app.clause = 1
  AS 'BEGIN RETURN NEW; END';
CREATE FUNCTION traps.visit() RETURNS trigger LANGUAGE plpgsql
  AS $$ BEGIN PERFORM public.enter('tenant', NEW.tenant::text); RETURN NULL; END $$;
CREATE TABLE visits (tenant int, note text DEFAULT set_config('app.default', 'd', false));
CREATE CONSTRAINT TRIGGER late AFTER INSERT ON visits INITIALLY DEFERRED
  FOR EACH ROW EXECUTE FUNCTION traps.visit();
CREATE TRIGGER early BEFORE UPDATE ON widens EXECUTE FUNCTION traps.with_clause();
CREATE FUNCTION traps.await_cancel() RETURNS void LANGUAGE plpgsql
  AS $$ BEGIN RAISE WARNING 'ready'; PERFORM pg_sleep(600); END $$;

-- A language that the module does not know.
CREATE FUNCTION traps.handler() RETURNS language_handler LANGUAGE c
  AS '$libdir/plpgsql', 'plpgsql_call_handler';
CREATE FUNCTION traps.inline(internal) RETURNS void LANGUAGE c
  AS '$libdir/plpgsql', 'plpgsql_inline_handler';
CREATE TRUSTED LANGUAGE plother HANDLER traps.handler INLINE traps.inline;
CREATE FUNCTION traps.other() RETURNS int LANGUAGE plother AS 'BEGIN RETURN 1; END';
CREATE FUNCTION traps.other_definer() RETURNS int LANGUAGE plother SECURITY DEFINER
  AS 'BEGIN RETURN 1; END';
CREATE FUNCTION traps.reseed(float8) RETURNS void LANGUAGE internal AS 'setseed';
-- These say IMMUTABLE: one of a known library, one of an unknown library, and one with state.
CREATE FUNCTION traps.same(text) RETURNS text LANGUAGE c IMMUTABLE STRICT
  AS '$libdir/fuzzystrmatch', 'soundex';
CREATE FUNCTION traps.unknown(bigint) RETURNS bigint LANGUAGE c IMMUTABLE
  AS '$libdir/dict_snowball', 'dsnowball_init';  -- it takes 0 for an empty list, and fails
CREATE FUNCTION traps.weak(bool) RETURNS bool LANGUAGE c IMMUTABLE
  AS '$libdir/isn', 'accept_weak_input';

GRANT USAGE ON SCHEMA traps TO app;
GRANT ALL ON tenants, games, numbers, others, visits, staging, parted, traps.entry TO app;
GRANT SELECT ON tenants TO clerk;
