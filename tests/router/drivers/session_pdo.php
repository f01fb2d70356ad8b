<?php
// session_pdo.php NUMBER: inserts rows, until a setting, an id or the number of rows is wrong.
$db = new PDO('pgsql:', null, null, [PDO::ATTR_ERRMODE => PDO::ERRMODE_EXCEPTION]);
$db->prepare('SELECT set_config(?, ?, false)')->execute(['app.driver', $argv[1]]);
$driver = "current_setting('app.driver')::int";
$check = $db->prepare("SELECT count(*) || ' ' || max(id) FROM orders WHERE driver = ?");

function ms_waited_for_cpu(): float {
  return explode(' ', file_get_contents('/proc/self/schedstat'))[1] / 1e6;
}

for ($n = 1;; ++$n) {
  $waited = ms_waited_for_cpu();
  $db->prepare("INSERT INTO orders (driver, n) VALUES ($driver, ?)")->execute([$n]);
  try {
    $id = $db->lastInsertId();
  } catch (PDOException $error) {
    // The router waits only 20 ms for this call, and a busy machine can make it late.
    if ($error->getCode() !== '55000' || ms_waited_for_cpu() < $waited + 10) throw $error;
    $id = $db->query("SELECT id FROM orders WHERE driver = $driver AND n = $n")->fetchColumn();
  }
  $check->execute([$argv[1]]);
  if ($check->fetchColumn() !== "$n $id") throw new Exception("row $n is wrong");
  $db->exec("INSERT INTO ledger VALUES ($driver)");
  usleep(5000);
}
