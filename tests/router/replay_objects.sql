-- The objects for replays.py. A superuser runs this file, also again.
SET client_min_messages = error;
DROP SCHEMA IF EXISTS shop CASCADE;
CREATE SCHEMA shop AUTHORIZATION app;
SET ROLE app;
SET search_path = shop;

CREATE TABLE accounts (id bigint PRIMARY KEY, balance bigint DEFAULT 0);
INSERT INTO accounts SELECT generate_series(0, 999);
CREATE TABLE transfers (n bigint);
CREATE TABLE orders (id bigserial, n bigint);

CREATE TABLE cells (id int PRIMARY KEY, version int DEFAULT 0);
INSERT INTO cells SELECT generate_series(0, 199);
CREATE TABLE jobs (id serial PRIMARY KEY);
INSERT INTO jobs SELECT FROM generate_series(1, 8);

-- Each value that a client of histories.py sees passes this function.
CREATE TABLE seen (txn int, step int, value bigint);
CREATE FUNCTION note(txn int, step int, value bigint) RETURNS text LANGUAGE sql
  AS $$ INSERT INTO shop.seen VALUES (txn, step, value) RETURNING concat('v', step, ':', value) $$;
