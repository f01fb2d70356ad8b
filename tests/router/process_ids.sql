-- Before a switchover: notes the process IDs that the isolation tester has from its logins.
SELECT to_regnamespace('logins') IS NULL AS is_first \gset
\if :is_first
CREATE SCHEMA logins;
CREATE TABLE logins.ids (id int, application_name text);
CREATE VIEW logins.sessions AS SELECT pid, application_name FROM pg_stat_activity
  WHERE application_name LIKE 'isolation/%' AND backend_type = 'client backend';
CREATE FUNCTION logins.present(int) RETURNS int LANGUAGE sql RETURN coalesce(
  (SELECT pid FROM logins.sessions JOIN logins.ids USING (application_name) WHERE id = $1), $1);
ALTER FUNCTION pg_isolation_test_session_is_blocked RENAME TO is_blocked;
CREATE FUNCTION pg_catalog.pg_isolation_test_session_is_blocked(int, int[]) RETURNS bool
  LANGUAGE sql RETURN
  is_blocked(logins.present($1), ARRAY(SELECT logins.present(id) FROM unnest($2) id));
\endif
DELETE FROM logins.ids;
INSERT INTO logins.ids TABLE logins.sessions;
