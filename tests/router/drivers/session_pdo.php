<?php
// session_pdo.php NUMBER: inserts rows, until a setting, an id or the number of rows is wrong.
$db = new PDO('pgsql:', null, null, [PDO::ATTR_ERRMODE => PDO::ERRMODE_EXCEPTION]);
$db->prepare('SELECT set_config(?, ?, false)')->execute(['app.driver', $argv[1]]);
$driver = "current_setting('app.driver')::int";
$check = $db->prepare("SELECT count(*) || ' ' || max(id) FROM orders WHERE driver = ?");

for ($n = 1;; ++$n) {
  $db->prepare("INSERT INTO orders (driver, n) VALUES ($driver, ?)")->execute([$n]);
  if ($n % 2) usleep(100000); // a late client, whose session moves before the next request
  $id = $db->lastInsertId();
  $check->execute([$argv[1]]);
  if ($check->fetchColumn() !== "$n $id") throw new Exception("row $n is wrong");
  $db->exec("INSERT INTO ledger VALUES ($driver)");
  usleep(5000);
}
