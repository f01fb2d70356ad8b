<?php
// obey_pdo.php: runs the orders of ../programs.py.
function obey(string $verb, string ...$words) {
  static $db;
  if ($verb === 'connect') {
    $db = new PDO('pgsql:');
  } elseif ($verb === 'run' || $verb === 'ask') {
    // PDO frees the statement at the return, and hides an error of its DEALLOCATE.
    $statement = $db->prepare($words[0]);
    $statement->execute([$words[1]]);
    return $verb === 'ask' ? $statement->fetchColumn() : '';
  }
  return match ($verb) {
    'connect' => '',
    'script' => $db->exec($words[0]),
    'copy' => $db->pgsqlCopyFromArray('marks', $words, "\t", '\\\\N', 'n'),
    'begin' => $db->beginTransaction(),
    'commit' => $db->commit(),
    'rollback' => $db->inTransaction() && $db->rollBack(),
  };
}

while ($line = fgets(STDIN)) {
  try {
    $value = obey(...explode("\t", rtrim($line, "\n")));
    echo "ok $value\n";
  } catch (PDOException $error) {
    echo $error->getCode(), ' ', strtr($error->getMessage(), "\n", ' '), "\n";
  }
}
